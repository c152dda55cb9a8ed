import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { forEach } from '../each.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('IMAGE [IMAGE...]')
    .argument('<image...>')
    .action(async (names: string[]) => {
      const { images } = await ctx.client();
      await forEach(ctx, names, async (name) => {
        for (const step of await images.remove(name))
          ctx.stdout.write('Untagged' in step ? `Untagged: ${step.Untagged}\n` : `Deleted: ${step.Deleted}\n`);
      });
    });
}
