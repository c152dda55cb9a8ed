import type { Command } from 'commander';
import type { ApiInfo } from '../../client/index.ts';
import { printable } from '../../lib/text.ts';
import type { Context } from '../context.ts';
import { hasUnit } from '../daemon/systemd.ts';
import { checkNamedNode, createNodeOption, type NamedNode } from './named-node.ts';

interface Options extends NamedNode {
  readonly force?: boolean;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-f, --force', 'Leave even if this node is a manager; if it is the last one, the cluster is deleted')
    .addOption(createNodeOption())
    .action((options: Options) => leave(ctx, options));
}

async function leave(ctx: Context, options: Options): Promise<void> {
  const client = await ctx.client();
  const info = await client.info();
  checkNamedNode(info, options);
  const { Backup } = await client.swarm.leave(options.force === true);
  const advice = Backup === undefined ? nextStep(info) : restoreAdvice(Backup.File, Backup.Token);
  ctx.stdout.write(
    `Node ${printable(info.Name)} left the cluster. Its containers are removed; images, volumes, logs and backups stay.\n${advice}`,
  );
  const stop = hasUnit() ? 'run: systemctl disable --now tscluster' : 'send SIGTERM to the process "tscluster daemon".';
  ctx.stdout.write(`The daemon keeps running, with its data in ${String(info['DockerRootDir'])}. To end it, ${stop}\n`);
}

function restoreAdvice(file: string, token: string): string {
  return `No other manager confirmed that it has the state, so this node saved it. To bring the cluster back:

    tscluster restore ${file}

The file opens with this token, which cannot be shown again:

    ${token}

`;
}

function nextStep({ Swarm }: ApiInfo): string {
  const { LocalNodeState: state, ControlAvailable: isManager, NodeID } = Swarm;
  if (state !== 'active') return '';
  const demote = isManager ? `tscluster node demote ${NodeID} && ` : '';
  // A host that was copied from another cannot know that it is a copy: it may never have reached a
  // manager.
  return `If this host is a copy of one that still runs, you are done: do not remove their node.
Otherwise, in a few seconds the other nodes list it as down. If a service still needs a volume of this host, join again
with the command that "tscluster join-token worker" prints on a manager. To remove the node, run on a manager: ${demote}tscluster node rm ${NodeID}\n`;
}
