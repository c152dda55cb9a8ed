import type { Command } from 'commander';
import { defined } from '../../lib/defined.ts';
import type { Context } from '../context.ts';
import { forEach } from '../each.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] VOLUME [VOLUME...]')
    .argument('<names...>')
    .option('-f, --force', 'Also where it does not exist, or a node that has it does not answer')
    .option('--node <node>', 'Only the files on this node, also if services use the volume elsewhere')
    .action(async (names: string[], { force = false, node }: { readonly force?: boolean; readonly node?: string }) => {
      const client = await ctx.client();
      await forEach(ctx, names, async (name) => {
        await client.volumes.remove(name, { force, ...defined({ node }) });
        ctx.stdout.write(`${name}\n`);
      });
    });
}
