import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { printable } from '../../lib/text.ts';
import type { Notice } from '../../stack/deploy/notices.ts';
import type { ReadRequest } from '../../stack/file/read.ts';
import { type LoadedStack, loadStack } from '../../stack/index.ts';
import { withObstacles } from '../../stack/obstacles.ts';
import type { Context } from '../context.ts';
import { collect } from '../options.ts';

export interface FileOptions {
  readonly composeFile?: string[];
  readonly envFile?: string[];
  readonly profile?: string[];
}

export function addFileOption(command: Command): void {
  command
    .option(
      '-c, --compose-file <file>',
      'Path to a Compose file, or "-" to read from stdin (default compose.yaml)',
      collect,
    )
    .option('-f, --file <file>', 'The same as --compose-file')
    .option('--env-file <file>', 'Read variables from this file instead of .env', collect)
    .option('--profile <name>', 'Include the services of this profile', collect)
    // Both flags fill one list, because the order of the files matters.
    .on('option:file', (file: string) =>
      command.setOptionValue('composeFile', collect(file, command.opts<FileOptions>().composeFile)),
    );
}

/** The default names of the file, in the order in which Compose tries them. */
const defaultNames = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'];

export function readRequest(ctx: Context, { composeFile, envFile, profile }: FileOptions): ReadRequest {
  return {
    files: composeFile ?? defaultNames.filter((name) => existsSync(join(ctx.cwd, name))).slice(0, 1),
    areDefault: composeFile === undefined,
    envFiles: envFile,
    profiles: profile,
    cwd: ctx.cwd,
    environment: ctx.env,
    readStdin: (kind) => ctx.readStdin(kind),
  };
}

/**
 * Lists the notices about the files, with one about an ignored override file. Compose's override
 * file is for development, so it is read only if the user names it.
 */
export function fileNotices(ctx: Context, request: ReadRequest, { files, notices }: LoadedStack): readonly Notice[] {
  const override = defaultNames
    .map((name) => name.replace('.', '.override.'))
    .find((name) => existsSync(join(ctx.cwd, name)));
  const isIgnored = request.areDefault && files === request.files && override !== undefined;
  const own: Notice = {
    kind: 'override',
    text: `Ignoring ${override}: to use it, name both files with --compose-file`,
  };
  return [...(isIgnored ? [own] : []), ...notices.map((one) => ({ ...one, text: printable(one.text) }))];
}

/** Reads, merges and checks the files. All notices go to stderr. */
export function load(
  ctx: Context,
  options: FileOptions & { readonly skipInterpolation?: boolean; readonly stack?: string | undefined },
): Promise<LoadedStack> {
  return withObstacles(async (refuse) => {
    const { stack, skipInterpolation = false } = options;
    const request = { ...readRequest(ctx, options), stack, refuse, skipInterpolation };
    const loaded = await loadStack(request);
    for (const { text } of fileNotices(ctx, request, loaded)) ctx.stderr.write(`${text}\n`);
    return loaded;
  });
}
