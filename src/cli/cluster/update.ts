import type { Command } from 'commander';
import { defined } from '../../lib/defined.ts';
import { printable } from '../../lib/text.ts';
import { backupSettings, newRepositoryText } from '../../model/backups/settings.ts';
import {
  addedAddressPools,
  addressPoolsLabel,
  certGraceLabel,
  failoverBrakeLabel,
  logRetentionLabel,
  nodeGraceLabel,
  rebalanceLabel,
} from '../../model/cluster/labels.ts';
import type { DataPathMode } from '../../model/networks/data-path.ts';
import type { ClusterSpec, Labels } from '../../model/spec.ts';
import { formatDuration } from '../../model/values/duration.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { collect, collectList, duration, durationWithDays, uint } from '../options.ts';
import { printWarnings } from '../output/warnings.ts';
import { logDriver } from '../service/spec/policies.ts';
import { changeCluster } from './change.ts';
import { changeDataPath, dataPathOption } from './data-path.ts';
import { addSettingFlags, withSettings } from './setting-flags.ts';
import { unlockAdvice } from './unlock-key.ts';

interface Options {
  readonly autolock?: boolean;
  readonly addrPoolAdd?: string[];
  readonly certExpiry?: number;
  readonly certGrace?: number;
  readonly dataPath?: DataPathMode;
  readonly dispatcherHeartbeat?: number;
  readonly failoverBrake?: number;
  readonly logDriver?: string;
  readonly logOpt?: string[];
  readonly logRetention?: number;
  readonly nodeGrace?: number;
  readonly rebalance?: string;
  readonly taskHistoryLimit?: number;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option('--addr-pool-add <cidr>', 'Add an address pool for the subnets of networks', collectList)
    .option('--autolock', 'Whether a manager needs the unlock key when it restarts (true|false)')
    .option('--cert-expiry <duration>', 'Validity period for node certificates (ns|us|ms|s|m|h)', duration)
    .option(
      '--cert-grace <duration>',
      'How long a node can renew its certificate after it has expired (0s = only after "node readmit")',
      duration,
    )
    .addOption(dataPathOption())
    .option('--dispatcher-heartbeat <duration>', 'Dispatcher heartbeat period (ns|us|ms|s|m|h)', duration)
    .option(
      '--failover-brake <duration>',
      'Delay of failover when many nodes go down together (initially 30s, 0s = no delay)',
      duration,
    )
    .option(
      '--node-grace <duration>',
      'Time without a heartbeat after which a node is down (0s = three heartbeats)',
      duration,
    )
    .option('--log-driver <driver>', 'Default log driver for services ("" = files on the nodes)')
    .option('--log-opt <option>', 'Options of that log driver', collect)
    .option(
      '--log-retention <duration>',
      'How long nodes keep requests and the logs of earlier tasks on disk (initially and at most 7d, 0s = not at all)',
      durationWithDays,
    )
    .option(
      '--rebalance <mode>',
      'Which services are rebalanced automatically (auto = all, checked = those with a health check, off)',
    )
    .option('--task-history-limit <count>', 'Task history retention limit', uint)
    .action((options: Options) => update(ctx, options));
  addSettingFlags(command);
}

/**
 * Applies the flags whose settings are stored as labels, because Docker's spec has no field for
 * them.
 */
function changedLabels(
  labels: Labels,
  { addrPoolAdd = [], certGrace, failoverBrake, logRetention, nodeGrace, rebalance }: Options,
): Labels {
  const { [nodeGraceLabel.name]: grace, ...others } = labels;
  const graceText = nodeGrace === undefined ? grace : nodeGrace === 0 ? undefined : formatDuration(nodeGrace);
  const pools = [...new Set([...addedAddressPools(labels), ...addrPoolAdd])].join(',');
  return {
    ...others,
    ...(certGrace === undefined ? {} : { [certGraceLabel.name]: formatDuration(certGrace) }),
    ...(failoverBrake === undefined ? {} : { [failoverBrakeLabel.name]: formatDuration(failoverBrake) }),
    ...(logRetention === undefined ? {} : { [logRetentionLabel.name]: formatDuration(logRetention) }),
    ...defined({ [nodeGraceLabel.name]: graceText, [rebalanceLabel.name]: rebalance }),
    ...(pools === '' ? {} : { [addressPoolsLabel]: pools }),
  };
}

async function update(ctx: Context, options: Options): Promise<void> {
  if (Object.keys(options).length === 0) throw new CliError('Error: nothing to update: see "tscluster update --help"');
  const client = await ctx.client();
  if (options.dataPath !== undefined) await changeDataPath(ctx, client, options.dataPath);
  if (Object.keys(options).join() === 'dataPath') return;
  const said: string[] = [];
  const onWarnings = (warnings: readonly string[]) => void said.push(...warnings);
  const before = await changeCluster(client, (spec) => changed(spec, options), { onWarnings });
  // The first repository of a cluster is expected to be new.
  const isFirst = !backupSettings.backupTo.read(before.Labels);
  for (const text of said) {
    if (isFirst && text.startsWith(newRepositoryText)) ctx.stderr.write(`Note: ${printable(text)}\n`);
    else printWarnings(ctx, { Warnings: [text] });
  }
  ctx.stdout.write('Cluster updated.\n');
  const isNewlyLocked = options.autolock === true && !before.EncryptionConfig.AutoLockManagers;
  if (isNewlyLocked) ctx.stdout.write(`\n${unlockAdvice(await client.swarm.unlockKey())}`);
}

function changed(spec: ClusterSpec, options: Options): ClusterSpec {
  const { autolock, certExpiry, dispatcherHeartbeat, taskHistoryLimit } = options;
  return {
    ...spec,
    ...(options.logDriver === undefined && options.logOpt === undefined
      ? {}
      : { TaskDefaults: taskDefaults(spec.TaskDefaults, options) }),
    Labels: withSettings(changedLabels(spec.Labels ?? {}, options), options),
    ...(autolock === undefined ? {} : { EncryptionConfig: { AutoLockManagers: autolock } }),
    ...(certExpiry === undefined ? {} : { CAConfig: { ...spec.CAConfig, NodeCertExpiry: certExpiry } }),
    ...(dispatcherHeartbeat === undefined ? {} : { Dispatcher: { HeartbeatPeriod: dispatcherHeartbeat } }),
    ...(taskHistoryLimit === undefined
      ? {}
      : { Orchestration: { ...spec.Orchestration, TaskHistoryRetentionLimit: taskHistoryLimit } }),
  };
}

function taskDefaults(
  { LogDriver: current }: ClusterSpec['TaskDefaults'],
  options: Options,
): ClusterSpec['TaskDefaults'] {
  const driver = options.logDriver === '' ? undefined : logDriver(options, current);
  return defined({ LogDriver: driver });
}
