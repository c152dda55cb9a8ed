import type { Command } from 'commander';
import type { InitBody } from '../../client/index.ts';
import { defined } from '../../lib/defined.ts';
import type { Context } from '../context.ts';
import { addDaemonFlags, daemonFlagValues } from '../daemon/flags.ts';
import { CliError } from '../failure.ts';
import { collect, collectList, duration, uint } from '../options.ts';
import { printFirstWarnings } from '../output/warnings.ts';
import { dataPathOption } from './data-path.ts';
import { withDaemon } from './ensure-daemon.ts';
import { adoptSocket } from './host-of.ts';
import { joinCommands } from './join-token.ts';
import { unlockAdvice } from './unlock-key.ts';

interface Options {
  readonly advertiseAddr?: string;
  readonly autolock?: boolean;
  readonly availability?: string;
  readonly certExpiry?: number;
  readonly dataPath?: string;
  readonly dataPathAddr?: string;
  readonly dataPathPort?: number;
  readonly defaultAddrPool?: string[];
  readonly defaultAddrPoolMaskLength?: number;
  readonly dispatcherHeartbeat?: number;
  readonly externalCa?: string[];
  readonly forceNewCluster?: boolean;
  readonly gatewayPool?: string[];
  readonly ingressPool?: string;
  readonly listenAddr?: string;
  readonly maxSnapshots?: number;
  readonly snapshotInterval?: number;
  readonly taskHistoryLimit?: number;
}

export const dataPathHelp = 'Address for traffic between containers (ip|interface; default: the advertised one)';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('--autolock', 'Enable manager autolocking (requiring an unlock key to start a stopped manager)')
    .option('--availability <availability>', 'Availability of the node ("active", "pause", "drain")')
    .option('--cert-expiry <duration>', 'Validity period for node certificates (ns|us|ms|s|m|h)', duration)
    .addOption(dataPathOption(' (default plain)'))
    .option('--data-path-addr <addr>', dataPathHelp)
    .option('--data-path-port <port>', 'Port number to use for data path traffic (1024 - 49151, default 4789)', uint)
    .option('--default-addr-pool <cidr>', 'Default address pool in CIDR format (default 10.0.0.0/8)', collectList)
    .option('--default-addr-pool-mask-length <bits>', 'Default address pool subnet mask length (default 24)', uint)
    .option('--dispatcher-heartbeat <duration>', 'Dispatcher heartbeat period (ns|us|ms|s|m|h)', duration)
    .option('--external-ca <spec>', 'Not supported: the managers sign all certificates', collect)
    .option('--force-new-cluster', 'Force create a new cluster from current state')
    .option(
      '--gateway-pool <cidr>',
      'Pool for the links between containers and their node, one /24 per node (default 10.248.0.0/14)',
      collectList,
    )
    .option(
      '--ingress-pool <cidr>',
      'Pool for the network that carries published ports between nodes (default 10.255.0.0/16)',
    )
    .option('--max-snapshots <count>', 'Not supported, except 0: each Raft snapshot replaces the one before it', uint)
    .option('--snapshot-interval <count>', 'Number of log entries between Raft snapshots', uint)
    .option('--task-history-limit <count>', 'Task history retention limit', uint);
  addDaemonFlags(command, []);
  command.action(async (options: Options) => {
    adoptSocket(command);
    checkAvailability(options.availability);
    await withDaemon(ctx, daemonFlagValues({ ...options }), () => init(ctx, options));
  });
}

export function checkAvailability(value: string | undefined): void {
  if (value === undefined || ['active', 'pause', 'drain'].includes(value)) return;
  throw new CliError(`Error: invalid availability "${value}", only active, pause and drain are supported`);
}

async function init(ctx: Context, options: Options): Promise<void> {
  const client = await ctx.client();
  const nodeId = await client.swarm.init({
    ListenAddr: options.listenAddr ?? '',
    AdvertiseAddr: options.advertiseAddr ?? '',
    DataPathAddr: options.dataPathAddr ?? '',
    DataPathPort: options.dataPathPort ?? 0,
    ForceNewCluster: options.forceNewCluster ?? false,
    Spec: clusterSettings(options),
    AutoLockManagers: options.autolock ?? false,
    Availability: options.availability ?? 'active',
    DefaultAddrPool: options.defaultAddrPool ?? [],
    SubnetSize: options.defaultAddrPoolMaskLength ?? 24,
    ...ownSettings(options),
  });
  ctx.stdout.write(
    `Cluster initialized: current node (${nodeId}) is now a manager.\n\n${await joinCommands(client, nodeId)}`,
  );
  if (options.autolock === true) ctx.stdout.write(unlockAdvice(await client.swarm.unlockKey()));
  printFirstWarnings(ctx, await client.info());
}

function ownSettings({ gatewayPool, ingressPool, dataPath }: Options): Pick<InitBody, 'TsCluster'> {
  const TsCluster = defined({ GatewayPools: gatewayPool, IngressPool: ingressPool, DataPath: dataPath });
  return Object.keys(TsCluster).length === 0 ? {} : { TsCluster };
}

/** Sends only the given flags. The daemon has the defaults. */
function clusterSettings(options: Options): Record<string, unknown> {
  const raft = {
    ...defined({ SnapshotInterval: options.snapshotInterval, KeepOldSnapshots: options.maxSnapshots }),
  };
  const ca = {
    ...defined({ NodeCertExpiry: options.certExpiry }),
    ...(options.externalCa === undefined
      ? {}
      : { ExternalCAs: options.externalCa.map((URL) => ({ Protocol: 'cfssl', URL })) }),
  };
  return {
    ...(options.taskHistoryLimit === undefined
      ? {}
      : { Orchestration: { TaskHistoryRetentionLimit: options.taskHistoryLimit } }),
    ...(Object.keys(raft).length > 0 ? { Raft: raft } : {}),
    ...(options.dispatcherHeartbeat === undefined
      ? {}
      : { Dispatcher: { HeartbeatPeriod: options.dispatcherHeartbeat } }),
    ...(Object.keys(ca).length > 0 ? { CAConfig: ca } : {}),
  };
}
