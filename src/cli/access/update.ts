import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { collect } from '../options.ts';
import { printWarnings } from '../output/warnings.ts';

type Options = Partial<Readonly<Record<'stackAdd' | 'stackRm' | 'allowAdd' | 'allowRm', readonly string[]>>>;

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] NAME')
    .argument('<name>')
    .option('--allow-add <grant>', 'Let its stacks use this (KIND=VALUE)', collect)
    .option('--allow-rm <grant>', 'Take a grant away, and close its connections', collect)
    .option('--stack-add <name>', 'Add a stack', collect)
    .option('--stack-rm <name>', 'Take a stack away, and close its connections', collect)
    .action(async (name: string, { stackAdd = [], stackRm = [], allowAdd = [], allowRm = [] }: Options) => {
      if ([stackAdd, stackRm, allowAdd, allowRm].flat().length === 0)
        throw new CliError('Error: nothing to change: give --allow-add, --allow-rm, --stack-add or --stack-rm');
      const change = { Add: { Stacks: stackAdd, Allow: allowAdd }, Remove: { Stacks: stackRm, Allow: allowRm } };
      printWarnings(ctx, await (await ctx.client()).access.update(name, change));
      ctx.stdout.write(`${name}\n`);
    });
}
