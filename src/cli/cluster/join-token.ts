import type { Command } from 'commander';
import type { Client } from '../../client/index.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { changeCluster } from './change.ts';

interface Options {
  readonly quiet?: boolean;
  readonly rotate?: boolean;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] (worker|manager)')
    .argument('<role>')
    .option('-q, --quiet', 'Only display token')
    .option('--rotate', 'Rotate join token')
    .action((role: string, options: Options) => showToken(ctx, role, options));
}

/** Returns the `join` commands for both roles, with the address of this manager. */
export async function joinCommands(client: Client, managerId: string): Promise<string> {
  const [{ JoinTokens }, node] = await Promise.all([client.swarm.inspect(), client.nodes.inspect(managerId)]);
  const join = (token = '') => `    tscluster join --token ${token} ${node.ManagerStatus?.Addr ?? ''}\n`;
  return (
    `To add a worker to this cluster, run the following command:\n\n${join(JoinTokens?.Worker)}\n` +
    `To add a manager to this cluster, run the following command:\n\n${join(JoinTokens?.Manager)}\n`
  );
}

async function showToken(ctx: Context, role: string, options: Options): Promise<void> {
  if (role !== 'worker' && role !== 'manager') throw new CliError(`Error: unknown role ${role}: use worker or manager`);
  const client = await ctx.client();
  if (options.rotate === true) {
    const rotations = { rotateWorkerToken: role === 'worker', rotateManagerToken: role === 'manager' };
    await changeCluster(client, (spec) => spec, rotations);
    if (options.quiet !== true) ctx.stdout.write(`Successfully rotated ${role} join token.\n\n`);
  }
  const { JoinTokens } = await client.swarm.inspect();
  const token = (role === 'worker' ? JoinTokens?.Worker : JoinTokens?.Manager) ?? '';
  if (options.quiet === true) {
    ctx.stdout.write(`${token}\n`);
    return;
  }
  const node = await client.nodes.inspect((await client.info()).Swarm.NodeID);
  const addr = node.ManagerStatus?.Addr ?? '';
  ctx.stdout.write(
    `To add a ${role} to this cluster, run the following command:\n\n    tscluster join --token ${token} ${addr}\n\n`,
  );
}
