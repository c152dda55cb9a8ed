import type { Command } from 'commander';
import type { ApiInfo } from '../../client/index.ts';
import { parseAddress } from '../../model/values/ip.ts';
import { hostOf } from '../../node/member/system.ts';
import type { Context } from '../context.ts';
import { addDaemonFlags, daemonFlagValues } from '../daemon/flags.ts';
import { CliError } from '../failure.ts';
import { printFirstWarnings, printWarnings } from '../output/warnings.ts';
import { withDaemon } from './ensure-daemon.ts';
import { arrangeFlags } from './help.ts';
import { adoptSocket } from './host-of.ts';
import { checkAvailability, dataPathHelp } from './init.ts';
import { checkBeforeStart, createNodeOption, type NamedNode } from './named-node.ts';
import { takePortOption } from './network-flags.ts';

interface Options extends NamedNode {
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
    .addOption(createNodeOption())
    .addOption(takePortOption())
    .option('--token <token>', 'Token for entry into the cluster');
  addDaemonFlags(command, []);
  arrangeFlags(command);
  command.action(async (address: string, options: Options) => {
    adoptSocket(command);
    checkAvailability(options.availability);
    const token = checkToken(options.token);
    await checkBeforeStart(ctx, options);
    await withDaemon(ctx, daemonFlagValues({ ...options }), () => join(ctx, withPort(address), { ...options, token }));
  });
}

/** Checks the form of a join token, so that a wrong token fails before a daemon is started. */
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
  const before = await client.info();
  const wasMember = before.Swarm.LocalNodeState !== 'inactive';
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
  const role = info.Swarm.ControlAvailable ? 'manager' : 'worker';
  ctx.stdout.write(
    wasMember ? `This node is back in its cluster, as a ${role}.\n` : `This node joined the cluster as a ${role}.\n`,
  );
  if (wasMember)
    printWarnings(ctx, { Warnings: [...listIgnored(info, options), ...warnOfAddress(address, [before, info])] });
  await printFirstWarnings(ctx, info);
}

/**
 * Lists what a join does not change on a node that is a member already. A token does not show its
 * role, so the warning about the role always comes.
 */
function* listIgnored({ Swarm }: ApiInfo, { availability, advertiseAddr }: Options): Iterable<string> {
  const [role, verb] = Swarm.ControlAvailable ? ['manager', 'demote'] : ['worker', 'promote'];
  const advise = (words: string) => `To change that, run on a manager:\n  tscluster node ${words} ${Swarm.NodeID}`;
  yield `this node was a member already, and stays a ${role} with any token. ${advise(verb)}`;
  if (availability !== undefined)
    yield `--availability has no effect on a member, which keeps its own. ${advise(`update --availability ${availability}`)}`;
  if (isOtherAddress(advertiseAddr, Swarm.NodeAddr))
    yield `--advertise-addr has no effect on a member, which stays at ${Swarm.NodeAddr}: to change it, leave and join again`;
}

/**
 * Warns if a repeated join may not have used `address`, since a member is content with any manager
 * that it reaches. A member also lists an address that it was merely given, but without a node id.
 */
function warnOfAddress(address: string, infos: readonly ApiInfo[]): readonly string[] {
  const managers = infos.flatMap(({ Swarm }) => Swarm.RemoteManagers ?? []);
  if (managers.some(({ NodeID, Addr }) => NodeID !== '' && Addr === address)) return [];
  return [`this node knows no manager as ${address}, and may have reached its cluster at another address`];
}

/**
 * Whether `given` is an IP address other than `current`. The name of an interface counts as no
 * difference, because only the daemon knows its address.
 */
function isOtherAddress(given = '', current = ''): boolean {
  const [asked, own] = [given, current].map((addr) => parseAddress(hostOf(addr)));
  return asked !== undefined && asked.value !== own?.value;
}
