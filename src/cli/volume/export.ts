import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { printWarnings } from '../output/warnings.ts';
import { writeData } from '../write-data.ts';

interface Options {
  readonly output?: string;
  readonly node?: string;
  readonly live?: true;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] VOLUME')
    .argument('<volume>')
    .option('--live', 'Do not pause its tasks: files may change while they are read')
    .option('--node <node>', 'Export the copy on this node, even if it is an old copy')
    .option('-o, --output <file>', 'Write to a file instead of standard output')
    .action(async (name: string, { output = '-', ...options }: Options) => {
      const { volumes } = await ctx.client();
      const onWarnings = (Warnings: readonly string[]) => printWarnings(ctx, { Warnings });
      await writeData(ctx, output, 'an archive', (signal) => volumes.export(name, { ...options, signal, onWarnings }));
    });
}
