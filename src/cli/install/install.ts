/**
 * `tscluster install` brings each named host to one version in one cluster. Each run reads the
 * hosts and does what is missing. It never changes a firewall, the role of a member, or a host that
 * was not named.
 */
import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { type Address, formatAddress, parseAddress, type SshAddress } from '../../client/address.ts';
import type { Client } from '../../client/index.ts';
import { sleep } from '../../lib/clock.ts';
import { invalid } from '../../lib/errors.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import { quote } from '../../lib/text.ts';
import { checkAddressPlan } from '../../model/networks/address-plan.ts';
import type { DataPathMode } from '../../model/networks/data-path.ts';
import { dataPathOption } from '../cluster/data-path.ts';
import { showReport } from '../cluster/doctor.ts';
import { arrangeFlags } from '../cluster/help.ts';
import { addNetworkFlags, type NetworkFlags, readNetworkFlags } from '../cluster/network-flags.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { collectList } from '../options.ts';
import { Host } from './host.ts';
import { patiently } from './patience.ts';
import { type Goal, listUnmetFlags, nextShellAdvice, type Role } from './plan.ts';
import { readRelease } from './release.ts';
import { goBack } from './restore.ts';
import { Rollout } from './rollout.ts';
import { upgradeMembers } from './upgrade.ts';

interface Options extends NetworkFlags {
  readonly package: string;
  readonly dryRun?: true;
  readonly restore?: string;
  readonly role?: Role;
  readonly dataPath?: DataPathMode;
  readonly advertiseAddr?: readonly string[];
}

/**
 * How long `install` waits before it asks the doctor again. A node is ready a moment before all
 * others have their routes to it.
 */
const settleMs = 5_000;

export function define(command: Command, ctx: Context): void {
  const roleHelp = 'Role of the hosts that join (default: managers if that makes three, else workers)';
  command
    .usage('--package DIR [OPTIONS] ssh://HOST [ssh://HOST...]')
    .argument('<hosts...>')
    .option('--advertise-addr <addr>', 'Which address of a new host the others use (interface|ip|cidr)', collectList)
    .addOption(dataPathOption(' (only for a new cluster; default: encrypted)'))
    .option('--dry-run', 'Check the hosts and the upgrade, print its steps, and install nothing')
    .requiredOption('--package <dir>', 'Folder of a release, as "npm run package" writes it')
    .option('--restore <file>', 'Go back to the earlier release of --package, and to this backup file')
    .addOption(new Option('--role <role>', roleHelp).choices(['manager', 'worker']))
    .addHelpText(
      'after',
      `
Hosts need apt-get, systemd, and root or sudo without a password. The cluster is
that of -H, --context or TSCLUSTER_HOST, else that of the named hosts, else a
new one. All hosts are checked before one is changed, and "doctor" runs last. If
a run breaks off, the same command completes it. The pools and --data-path-port
are only for a new cluster.

An upgrade first writes a backup file to the current folder, has the new program
open it, and prints the steps of the changelog that concern this cluster.`,
    )
    .action(async (urls: readonly string[], options: Options) => {
      checkAddressPlan(readNetworkFlags(options));
      const logins = new SerialQueue();
      const hosts = urls.map((url) => new Host(sshAddress(ctx, url), logins));
      const release = await readRelease(resolve(ctx.cwd, options.package));
      const { role, dataPath, restore, advertiseAddr: advertise = [] } = options;
      const goal = { release, role, dataPath, advertise, restore, network: options, isDryRun: options.dryRun === true };
      try {
        const found = await (restore === undefined
          ? upgradeMembers(ctx, hosts, { goal, given: await givenManager(ctx, command, hosts) })
          : goBack(ctx, hosts, goal, restore));
        if (found === undefined) return;
        const manager = await new Rollout(ctx, goal, found).run();
        await patiently(ctx.clock, () => listOthers(ctx, manager, hosts));
        await patiently(ctx.clock, () => compareFlags(ctx, manager, goal));
        const managers = await patiently(ctx.clock, () => listManagers(manager, hosts));
        await endWith(ctx, nextShellAdvice(managers), examine(ctx, manager));
      } finally {
        for (const { client } of hosts) client.close();
      }
    });
  addNetworkFlags(command);
  arrangeFlags(command);
}

function sshAddress(ctx: Context, url: string): SshAddress {
  const address = url.startsWith('ssh://') ? parseAddress(url) : undefined;
  if (address?.kind !== 'ssh') throw invalid(`${quote(url)} is not an SSH address: use ssh://[user@]host[:port]`);
  return { ...address, onLoginOutput: (text) => ctx.stderr.write(text) };
}

/**
 * Returns a client for the manager that `-H`, `--context` or TSCLUSTER_HOST names, if any. No host
 * must join a cluster only because this machine has a daemon or a current Docker context.
 */
async function givenManager(ctx: Context, command: Command, hosts: readonly Host[]): Promise<Client | undefined> {
  const { host, context } = command.optsWithGlobals<{ readonly host?: string; readonly context?: string }>();
  if (!(host ?? context ?? ctx.env['TSCLUSTER_HOST'])) return undefined;
  const client = await ctx.client();
  // Do not use a client that only leads to the named hosts, which may have no daemon yet.
  const named = hosts.map(({ address }) => formatAddress(address));
  return client.addresses.every((address) => named.includes(formatAddress(address))) ? undefined : client;
}

/** Returns the addresses that led to the cluster, and those of the named managers. */
async function listManagers(manager: Client, hosts: readonly Host[]): Promise<readonly Address[]> {
  const ids = (await manager.nodes.list({ role: ['manager'] })).map(({ ID }) => ID);
  const named = await Promise.all(
    hosts.map(async ({ client, address }) => (ids.includes((await client.info()).Swarm.NodeID) ? [address] : [])),
  );
  return [...manager.addresses, ...named.flat()];
}

async function listOthers(ctx: Context, manager: Client, hosts: readonly Host[]): Promise<void> {
  const named = await Promise.all(hosts.map(async ({ client }) => (await client.info()).Swarm.NodeID));
  for (const { ID, Description } of await manager.nodes.list()) {
    const version = Description.Engine?.EngineVersion || 'its version';
    if (!named.includes(ID)) ctx.stderr.write(`${Description.Hostname ?? ID}: not named, keeps ${version}\n`);
  }
}

/**
 * Warns of the flags for a new cluster that the existing cluster does not match. A difference is no
 * error, because the command that founded a cluster also upgrades it.
 */
async function compareFlags(ctx: Context, manager: Client, goal: Goal): Promise<void> {
  const { Swarm } = await manager.info();
  for (const warning of listUnmetFlags(goal, Swarm.Cluster)) ctx.stderr.write(`Warning: ${warning}\n`);
}

/**
 * Prints `advice` when `examined` has ended, even if `doctor` has found faults: the commands of
 * their remedies need the advice too.
 */
async function endWith(ctx: Context, advice: string | undefined, examined: Promise<void>): Promise<void> {
  if (advice === undefined) return examined;
  try {
    await examined;
  } catch (error) {
    throw error instanceof CliError ? new CliError(`${error.message}\n${advice}`, error.code) : error;
  }
  ctx.stderr.write(`${advice}\n`);
}

async function examine(ctx: Context, manager: Client): Promise<void> {
  ctx.stderr.write('All named hosts are in the cluster. Running "tscluster doctor".\n');
  const ask = () => patiently(ctx.clock, () => manager.doctor());
  const first = await ask();
  showReport(ctx, first.findings.length === 0 ? first : await sleep(ctx.clock, settleMs).then(ask));
}
