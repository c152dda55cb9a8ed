import type { Command } from 'commander';
import type { ApiAccess } from '../../client/index.ts';
import type { Context } from '../context.ts';
import { forEach } from '../each.ts';
import { printWarnings } from '../output/warnings.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('NAME [NAME...]')
    .argument('<names...>')
    .action(async (names: string[]) => {
      const client = await ctx.client();
      const before = await client.access.list();
      const removed: ApiAccess[] = [];
      await forEach(ctx, names, async (name) => {
        await client.access.remove(name);
        removed.push(...before.filter(({ ID, Name }) => ID === name || Name === name));
        ctx.stdout.write(`${name}\n`);
      });
      // List the accesses again, because a removed access could create others until its removal.
      // The listing fails if this command has removed its own access.
      const left = await client.access.list().catch(() => before.filter((one) => !removed.includes(one)));
      printWarnings(ctx, { Warnings: warnOfSurvivors(removed, left) });
    });
}

/**
 * Warns of the remaining accesses that the removed accesses have made, or may have made. Only full
 * access can make other accesses.
 */
function warnOfSurvivors(removed: readonly ApiAccess[], left: readonly ApiAccess[]): readonly string[] {
  const makers = removed.filter(({ ReadOnly, Limit }) => !ReadOnly && Limit === undefined);
  if (makers.length === 0) return [];
  const descendsFrom = (some: readonly ApiAccess[], { Ancestors = [] }: ApiAccess) =>
    some.some(({ ID }) => Ancestors.includes(ID));
  const warn = (what: string, some: readonly ApiAccess[]) =>
    some.length === 0
      ? []
      : [`${what}. After a leak, also run: tscluster access rm ${some.map(({ Name }) => Name).join(' ')}`];
  const names = makers.map(({ Name }) => Name).join(' or ');
  return [
    ...warn(
      `the certificates that descend from ${names} are not revoked`,
      left.filter((one) => descendsFrom(makers, one)),
    ),
    ...warn(
      `the maker of some certificates is unknown, and may be ${names}`,
      left.filter(({ MadeBy }) => MadeBy === undefined),
    ),
  ];
}
