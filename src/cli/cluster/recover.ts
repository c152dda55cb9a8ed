import type { Command } from 'commander';
import type { ApiRecovery } from '../../client/index.ts';
import { printable } from '../../lib/text.ts';
import { formatNodeCommand } from '../../model/cluster/node-command.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { ago } from '../output/time.ts';
import { checkNamedNode, createNodeOption, type NamedNode } from './named-node.ts';

interface Options extends NamedNode {
  readonly force?: boolean;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-f, --force', 'Recover now; without this flag, only show what would be lost')
    .addOption(createNodeOption())
    .addHelpText(
      'after',
      `
For a cluster that has lost most of its managers for good. Without --force, this
command changes nothing: it says which managers answer, how old the data of this
one is, and what would be lost.`,
    )
    .action((options: Options) => recover(ctx, options));
}

async function recover(ctx: Context, { force = false, ...named }: Options): Promise<void> {
  const client = await ctx.client();
  const info = await client.info();
  checkNamedNode(info, named);
  const report = await client.swarm.recovery();
  if (!force) ctx.stdout.write(describe(report, ctx.clock.now()));
  if (report.Refusal !== '') throw new CliError(`Error: ${report.Refusal}`);
  if (!force) throw new CliError(printable(`To do it, run: ${formatNodeCommand('recover --force', info.Name)}`));
  await client.swarm.forceNewCluster();
  ctx.stdout.write(`The cluster goes on, with this node as its only manager. Add others before you rely on it:

    tscluster join-token manager

Managers that come back join by themselves. Remove the others with "node demote" and "node rm".
`);
}

function describe({ Refusal, Managers, LedUntil, OtherNodes, SearchingNodes }: ApiRecovery, now: number): string {
  const own = Managers.find(({ Self }) => Self);
  const lines = Managers.map(({ Hostname, Addr, Self, ChangedAt }) => {
    const state = ChangedAt === undefined ? 'no answer' : `newest data ${ago(ChangedAt, now)}`;
    return `  ${Hostname} (${Addr}${Self ? ', this node' : ''}): ${state}\n`;
  });
  const managers = `Managers:\n${lines.join('')}`;
  if (Refusal !== '') return managers;
  const silent = Managers.filter(({ ChangedAt }) => ChangedAt === undefined);
  const since = LedUntil ?? own?.ChangedAt ?? '';
  const event = LedUntil === undefined ? 'made its newest change' : 'last had a leader';
  return `${managers}
This node would become the only manager. Containers go on. Changes after ${since}, when
this node ${event}, are lost if only the other managers have them. Managers that come back
join again by themselves.

${elsewhere(OtherNodes, SearchingNodes, silent.length)}`;
}

/**
 * Says how many other nodes search for a leader, and warns if the remaining nodes may have a leader
 * elsewhere.
 */
function elsewhere(others: number, searching: number, silentManagers: number): string {
  if (others === 0) return '';
  const count = `Nodes that reach this manager and have no leader either: ${searching} of the other ${others}.`;
  if (searching >= others - silentManagers && searching > 0) return `${count}\n`;
  return `${count}
WARNING: the nodes that do not reach it are off, or the cluster still works for them, with a leader
that this node cannot reach. In that case repair the network: a recovery would undo their changes.
`;
}
