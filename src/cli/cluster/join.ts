import type { Command } from 'commander';
import { parseAddress } from '../../model/values/ip.ts';
import { hostOf } from '../../node/member/system.ts';
import type { Context } from '../context.ts';
import { addDaemonFlags, daemonFlagValues } from '../daemon/flags.ts';
import { CliError } from '../failure.ts';
import { printFirstWarnings } from '../output/warnings.ts';
import { withDaemon } from './ensure-daemon.ts';
import { adoptSocket } from './host-of.ts';
import { checkAvailability, dataPathHelp } from './init.ts';
import { takePortOption } from './network-flags.ts';

interface Options {
  readonly advertiseAddr?: string;
  readonly availability?: string;
  readonly dataPathAddr?: string;
  readonly listenAddr?: string;
  readonly takeDataPathPort?: boolean;
  readonly token?: string;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] HOST:PORT')
    .argument('<address>')
    .option('--availability <availability>', 'Availability of the node ("active", "pause", "drain")')
    .option('--data-path-addr <addr>', dataPathHelp)
    .addOption(takePortOption())
    .option('--token <token>', 'Token for entry into the cluster');
  addDaemonFlags(command, []);
  command.action(async (address: string, options: Options) => {
    adoptSocket(command);
    checkAvailability(options.availability);
    const token = checkToken(options.token);
    await withDaemon(ctx, daemonFlagValues({ ...options }), () => join(ctx, withPort(address), { ...options, token }));
  });
}

/** Checked before a daemon is started. */
function checkToken(token: string | undefined): string {
  if (token === undefined || token === '') {
    throw new CliError('Error: --token is missing. Show it on a manager with: tscluster join-token worker');
  }
  if (!/^SWMTKN-1-[0-9a-z]{50}-[0-9a-z]{25}$/.test(token)) {
    throw new CliError('Error: invalid join token: it must look like SWMTKN-1-…-…; was it cut when it was copied?');
  }
  return token;
}

function withPort(address: string): string {
  return /:\d+$/.test(address) ? address : `${address}:2377`;
}

async function join(ctx: Context, address: string, options: Options & { readonly token: string }): Promise<void> {
  const client = await ctx.client();
  const wasMember = (await client.info()).Swarm.LocalNodeState !== 'inactive';
  await client.swarm.join({
    ListenAddr: options.listenAddr ?? '',
    AdvertiseAddr: options.advertiseAddr ?? '',
    DataPathAddr: options.dataPathAddr ?? '',
    RemoteAddrs: [address],
    JoinToken: options.token,
    Availability: options.availability ?? 'active',
    ...(options.takeDataPathPort === true && { TsCluster: { TakeDataPathPort: true } }),
  });
  const info = await client.info();
  const { Swarm } = info;
  const role = Swarm.ControlAvailable ? 'manager' : 'worker';
  ctx.stdout.write(
    wasMember ? `This node is back in its cluster, as a ${role}.\n` : `This node joined the cluster as a ${role}.\n`,
  );
  if (wasMember && isOtherAddress(options.advertiseAddr, Swarm.NodeAddr))
    ctx.stderr.write(
      `WARNING: --advertise-addr has no effect on a member, which stays at ${Swarm.NodeAddr}: to change it, leave and join again\n`,
    );
  printFirstWarnings(ctx, info);
}

/** Only the daemon knows what the name of an interface means. */
function isOtherAddress(given = '', current = ''): boolean {
  const [asked, own] = [given, current].map((addr) => parseAddress(hostOf(addr)));
  return asked !== undefined && asked.value !== own?.value;
}
