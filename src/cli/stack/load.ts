import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import type { Command } from 'commander';
import { printable } from '../../lib/text.ts';
import { type LoadedStack, loadStack } from '../../stack/index.ts';
import type { Context } from '../context.ts';
import { collect } from '../options.ts';

export interface FileOptions {
  readonly composeFile?: string[];
}

export function addFileOption(command: Command): void {
  command.option(
    '-c, --compose-file <file>',
    'Path to a Compose file, or "-" to read from stdin (default compose.yaml)',
    collect,
  );
}

/** Compose's names in its order, but without its override file, which is for development. */
function defaultFiles({ cwd, env, stderr }: Context): readonly string[] {
  if (env['COMPOSE_FILE']) return env['COMPOSE_FILE'].split(delimiter);
  const names = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'];
  const isThere = (name: string) => existsSync(join(cwd, name));
  const override = names.map((name) => name.replace('.', '.override.')).find(isThere);
  if (override !== undefined) stderr.write(`Ignoring ${override}: to use it, name both files with --compose-file\n`);
  return names.filter(isThere).slice(0, 1);
}

/** Reads, merges and checks the files. Warnings go to stderr. */
export async function load(
  ctx: Context,
  options: FileOptions & { readonly skipInterpolation?: boolean },
): Promise<LoadedStack> {
  const loaded = await loadStack({
    files: options.composeFile ?? defaultFiles(ctx),
    cwd: ctx.cwd,
    environment: ctx.env,
    readStdin: (kind) => ctx.readStdin(kind),
    skipInterpolation: options.skipInterpolation === true,
  });
  for (const warning of loaded.warnings) ctx.stderr.write(`${printable(warning)}\n`);
  return loaded;
}
