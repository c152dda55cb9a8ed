import { createReadStream } from 'node:fs';
import { resolve } from 'node:path';
import { Readable } from 'node:stream';
import type { Command } from 'commander';
import { invalid, isKind } from '../../lib/errors.ts';
import { printable } from '../../lib/text.ts';
import { fileError } from '../../lib/user-file.ts';
import type { Context } from '../context.ts';

const ifCutOff =
  'The import was cut off. The volume has either all its earlier files or all of the archive, and files that were replaced stay as an old copy: see "tscluster volume ls".';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] VOLUME')
    .argument('<volume>')
    .option('-i, --input <file>', 'Read the archive from a file instead of standard input')
    .option('--node <node>', 'Put the volume on this node')
    .option('--replace', 'Replace existing files after checking the archive, and keep them as an old copy')
    .action(async (name: string, { input = '-', node, replace }: { input?: string; node?: string; replace?: true }) => {
      if (input === '-' && ctx.terminal.isTTY) throw invalid('there is no archive: pipe one in, or use --input FILE');
      const { volumes } = await ctx.client();
      const ended = new AbortController();
      const { signal } = ended;
      const upload: Readable =
        input === '-'
          ? Readable.from(ctx.terminal.read(signal))
          : createReadStream(resolve(ctx.cwd, input), { signal });
      upload.on('error', (error) => ended.abort(fileError(input, error)));
      const { Node, Warnings } = await volumes
        .import(name, upload, { node, replace, signal })
        .catch((error: unknown) => {
          if (isKind(error, 'unavailable') || isKind(error, 'deadline')) ctx.stderr.write(`${ifCutOff}\n`);
          throw error;
        })
        .finally(() => ended.abort());
      for (const warning of Warnings) ctx.stderr.write(`WARNING: ${printable(warning)}\n`);
      ctx.stdout.write(`imported volume "${name}" on node ${printable(Node)}\n`);
      if (replace) ctx.stdout.write(`any files that it had are now an old copy: see "tscluster volume ls"\n`);
    });
}
