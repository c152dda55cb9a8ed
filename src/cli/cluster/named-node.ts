/** `--node` of the commands that destroy something on the host that answers them. */
import { Option } from 'commander';
import type { ApiInfo } from '../../client/index.ts';
import { printable } from '../../lib/text.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';

export interface NamedNode {
  readonly node?: string;
}

export function createNodeOption(): Option {
  return new Option('--node <name>', 'Do nothing unless the daemon that answers is that of this node');
}

/** Checks that the command has reached the node that it names, if it names one. */
export function checkNamedNode({ Name, Swarm }: ApiInfo, { node }: NamedNode): void {
  if (node === undefined || (node !== '' && [Name, Swarm.NodeID].includes(node))) return;
  throw new CliError(
    printable(
      `Error: this command is for node "${node}", but it has reached the daemon of "${Name}", so nothing was changed. Run it as root on that node's host, or name the host with -H ssh://USER@HOST`,
    ),
  );
}

/** Checks `--node` of a command that would otherwise start a daemon, or save its settings. */
export async function checkBeforeStart(ctx: Context, options: NamedNode): Promise<void> {
  if (options.node !== undefined) checkNamedNode(await (await ctx.client()).info(), options);
}
