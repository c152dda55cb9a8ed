import type { Command } from 'commander';
import { printable } from '../../lib/text.ts';
import type { Context } from '../context.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] SERVICE.SLOT')
    .argument('<task>')
    .option('--node <node>', 'Run it on this node, with the copy of its volume that is there')
    .option('--without-data', 'Start it with an empty volume; the old files stay on their node')
    .action(async (task: string, { node, withoutData }: { node?: string; withoutData?: true }) => {
      const { Hostname } = await (await ctx.client()).tasks.move(task, { node, withoutData });
      const how = withoutData ? 'an empty volume' : 'the copy of its volume that is there';
      ctx.stdout.write(`${printable(`${task} continues on node ${Hostname}, with ${how}`)}\n`);
    });
}
