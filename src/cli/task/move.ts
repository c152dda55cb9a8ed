import type { Command } from 'commander';
import { printable } from '../../lib/text.ts';
import type { Context } from '../context.ts';
import { printWarnings } from '../output/warnings.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] SERVICE.SLOT')
    .argument('<task>')
    .option('--node <node>', 'Run it on this node, with the copy of its volume that is there')
    .option('--without-data', 'Start it without the files of its volume or bind mount, which stay on their node')
    .action(async (task: string, { node, withoutData }: { node?: string; withoutData?: true }) => {
      const moved = await (await ctx.client()).tasks.move(task, { node, withoutData });
      printWarnings(ctx, moved);
      const how = withoutData ? 'without its earlier files' : 'with the copy of its volume that is there';
      ctx.stdout.write(`${printable(`${task} continues on node ${moved.Hostname}, ${how}`)}\n`);
    });
}
