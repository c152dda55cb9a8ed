import type { Command } from 'commander';
import type { ApiInfo } from '../../client/index.ts';
import type { Context } from '../context.ts';
import { hasUnit } from '../daemon/systemd.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('-f, --force', 'Leave even if this node is a manager; if it is the last one, the cluster is deleted')
    .action(({ force = false }: { readonly force?: boolean }) => leave(ctx, force));
}

async function leave(ctx: Context, force: boolean): Promise<void> {
  const client = await ctx.client();
  const info = await client.info();
  await client.leaveSwarm(force);
  ctx.stdout.write(
    `Node left the cluster. Its containers are removed; images, volumes, logs and backups stay.\n${nextStep(info)}`,
  );
  const stop = hasUnit() ? 'run: systemctl disable --now tscluster' : 'send SIGTERM to the process "tscluster daemon".';
  ctx.stdout.write(`The daemon keeps running, with its data in ${String(info['DockerRootDir'])}. To end it, ${stop}\n`);
}

function nextStep({ Swarm, ...info }: ApiInfo): string {
  const { LocalNodeState: state, ControlAvailable: isManager, Managers, NodeID } = Swarm;
  if (state !== 'active') return '';
  if (isManager && Managers === 1)
    return `It was the last manager. To bring the cluster back: tscluster restore ${String(info['DockerRootDir'])}/backups/FILE\n`;
  return `The other nodes list it as down. To end that, run on a manager: tscluster node rm ${NodeID}\n`;
}
