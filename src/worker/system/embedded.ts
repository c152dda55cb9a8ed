/**
 * The daemon's own programs in shell, Perl and plain JavaScript. Each is a file in a folder named
 * `embedded`, and is run from its text, as with `sh -c`. A path would not do: an upgrade replaces
 * the package under a running daemon.
 */
import { readFileSync } from 'node:fs';
import { installedPath } from '../../lib/installation.ts';

export interface EmbeddedProgram {
  readonly path: string;
  readonly text: string;
}

/**
 * Reads a program, given its path in the repository. Call it at the top of a module and with a
 * literal, because `scripts/package/bundle.ts` replaces each call with its result. Lines of comment
 * become empty, which keeps command lines short and the line numbers of errors right.
 */
export function embed(path: string): EmbeddedProgram {
  return { path, text: readFileSync(installedPath(path), 'utf8').replaceAll(/^ *(#|\/\/)([ !].*)?$/gm, '') };
}
