/** `restart`, `stop` and `start`, of services and of stacks. */
import type { Command } from 'commander';
import type { Verb } from '../../model/stopped.ts';
import type { Context } from '../context.ts';
import { forEach } from '../each.ts';
import { addTimeoutOption, type WaitOptions, waitForServices } from './progress.ts';

export function verbCommand(verb: Verb, of: 'service' | 'stack') {
  const define = (command: Command, ctx: Context): void => {
    addTimeoutOption(command);
    command
      .usage(`[OPTIONS] ${of.toUpperCase()} [${of.toUpperCase()}...]`)
      .argument(`<${of}s...>`)
      .option('-d, --detach', 'Exit immediately instead of waiting for the tasks')
      .option('-q, --quiet', 'Suppress progress output')
      .action(async (names: string[], options: WaitOptions & { detach?: true }) => {
        const { services } = await ctx.client();
        const earlier = await services.list();
        const changed: string[] = [];
        await forEach(ctx, names, async (name) => {
          const { Services } = await services.act(verb, of, name);
          for (const service of Services) ctx.stdout.write(`${service}\n`);
          changed.push(...Services);
        });
        const targets = earlier
          .filter(({ Spec }) => changed.includes(Spec.Name))
          .map((before) => ({ ref: before.Spec.Name, before }));
        if (options.detach !== true) await waitForServices(ctx, targets, options);
      });
  };
  return { define };
}
