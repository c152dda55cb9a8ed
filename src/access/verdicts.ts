/** What a limited access may write into a spec. An option without a row here is refused. Pure. */

import { volumeBackupLabel } from '../model/backups/settings.ts';
import type { Route } from '../model/routes/route.ts';
import type { ownLabels } from '../model/services/labels.ts';
import { oneNodeLabel } from '../model/volumes/volume.ts';

/**
 * `free`: the option affects only the stack. `judged`: `needs.ts` looks at its value. `never`: only
 * full access may set it. A pattern matches the free values, or the free keys of a map.
 */
export type Verdict = 'free' | 'judged' | 'never' | RegExp;

export interface Row {
  readonly verdict: Verdict;
  /** The key of a stack file that sets the option. */
  readonly key: string;
}

/** By the path of an option. */
export type Verdicts = ReadonlyMap<string, Row>;

function decide(verdict: Verdict, parent: string, options: string, key = ''): readonly (readonly [string, Row])[] {
  return options.split(' ').map((option) => [`${parent}${option}`, { verdict, key }]);
}

const task = 'TaskTemplate.';
const container = `${task}ContainerSpec.`;
const mount = `${container}Mounts.`;
const generic = `${task}Resources.Reservations.GenericResources.`;
const ofUpdates = 'Parallelism Delay FailureAction Monitor MaxFailureRatio Order';
const ofFiles = 'File.Name File.UID File.GID File.Mode';

/** Every container has these capabilities, so a file adds them only after `cap_drop: [ALL]`. */
const usualCapabilities =
  /^(CAP_)?(AUDIT_WRITE|CHOWN|DAC_OVERRIDE|FOWNER|FSETID|KILL|MKNOD|NET_(BIND_SERVICE|RAW)|SET(FCAP|GID|PCAP|UID)|SYS_CHROOT)$/i;
/** The sysctls that apply only to the container's own network namespace. */
const ownSysctls =
  /^net\.(core\.somaxconn|ipv4\.(ip_unprivileged_port_start|tcp_keepalive_(time|intvl|probes)|tcp_retries2))$/;

export const serviceVerdicts: Verdicts = new Map([
  ...decide('judged', '', 'Name Labels'),
  ...decide('free', 'Mode.', 'Replicated.Replicas Global GlobalJob'),
  ...decide('free', 'Mode.ReplicatedJob.', 'MaxConcurrent TotalCompletions'),
  ...decide('free', 'UpdateConfig.', ofUpdates),
  ...decide('free', 'RollbackConfig.', ofUpdates),
  ...decide('free', 'EndpointSpec.', 'Mode Ports.Name Ports.TargetPort Ports.PublishMode Ports.HostIP Ports.Source'),
  ...decide('judged', 'EndpointSpec.Ports.', 'Protocol PublishedPort'),

  ...decide('free', task, 'ForceUpdate LogDriver.Options'),
  ...decide(/^(json-file|local|none)$/, task, 'LogDriver.Name', 'logging'),
  ...decide(/^container$/, task, 'Runtime'),
  ...decide('never', task, 'PluginSpec NetworkAttachmentSpec Resources.SwapBytes Resources.MemorySwappiness'),
  ...decide('judged', task, 'Networks.Target Networks.Aliases'),
  ...decide('never', task, 'Networks.DriverOpts', 'networks'),
  ...decide('free', `${task}RestartPolicy.`, 'Condition Delay MaxAttempts Window'),
  ...decide('free', `${task}Placement.`, 'Preferences.Spread.SpreadDescriptor MaxReplicas'),
  ...decide('judged', task, 'Placement.Constraints'),
  ...decide('free', `${task}Placement.Platforms.`, 'Architecture OS'),
  ...decide('free', `${task}Resources.Limits.`, 'NanoCPUs MemoryBytes Pids'),
  ...decide('free', `${task}Resources.Reservations.`, 'NanoCPUs MemoryBytes'),
  ...decide('never', `${generic}DiscreteResourceSpec.`, 'Kind Value', 'deploy'),
  ...decide('never', `${generic}NamedResourceSpec.`, 'Kind Value', 'deploy'),

  ...decide('free', container, 'Image Command Args Env Dir User Groups Init StopSignal TTY OpenStdin ReadOnly Hosts'),
  ...decide('free', container, 'StopGracePeriod CapabilityDrop Privileges.NoNewPrivileges Ulimits.Soft Ulimits.Hard'),
  ...decide('free', `${container}Healthcheck.`, 'Test Interval Timeout StartPeriod StartInterval Retries'),
  ...decide('free', `${container}DNSConfig.`, 'Nameservers Search Options'),
  ...decide('free', `${container}Secrets.`, ofFiles),
  ...decide('free', `${container}Configs.`, ofFiles),
  ...decide('judged', container, 'Labels Hostname'),
  ...decide('judged', container, 'Secrets.SecretID Secrets.SecretName Configs.ConfigID Configs.ConfigName'),
  ...decide('never', container, 'Configs.Runtime Privileges.CredentialSpec Privileges.Seccomp.Profile'),
  ...decide('never', `${container}Privileges.SELinuxContext.`, 'Disable User Role Type Level', 'security_opt'),
  ...decide(/^default$/, container, 'Isolation Privileges.Seccomp.Mode Privileges.AppArmor.Mode', 'security_opt'),
  ...decide(usualCapabilities, container, 'CapabilityAdd', 'cap_add'),
  ...decide(ownSysctls, container, 'Sysctls', 'sysctls'),
  ...decide(/^(nofile|nproc|memlock|stack|core)$/, container, 'Ulimits.Name', 'ulimits'),
  ...decide(/^\d+$/, container, 'OomScoreAdj', 'oom_score_adj'),

  ...decide(/^(bind|volume|tmpfs)$/, mount, 'Type', 'volumes'),
  ...decide('judged', mount, 'Source ReadOnly VolumeOptions.Labels VolumeOptions.NoCopy'),
  ...decide('free', mount, 'Target Consistency VolumeOptions.Subpath'),
  ...decide('free', `${mount}TmpfsOptions.`, 'SizeBytes Mode Options'),
  ...decide('free', `${mount}BindOptions.`, 'CreateMountpoint ReadOnlyForceRecursive'),
  ...decide('never', `${mount}BindOptions.`, 'NonRecursive ReadOnlyNonRecursive', 'volumes'),
  ...decide(/^rprivate$/, mount, 'BindOptions.Propagation', 'volumes'),
  ...decide(/^local$/, mount, 'VolumeOptions.DriverConfig.Name', 'volumes'),
  ...decide('never', mount, 'VolumeOptions.DriverConfig.Options ImageOptions ClusterOptions', 'volumes'),
]);

export const networkVerdicts: Verdicts = new Map([
  ...decide('judged', '', 'Name Labels'),
  ...decide('free', '', 'Attachable Internal EnableIPv4 EnableIPv6 Scope'),
  ...decide(/^overlay$/, '', 'Driver', 'driver'),
  ...decide(/^(encrypted|com\.docker\.network\.driver\.mtu)$/, '', 'Options', 'driver_opts'),
  ...decide('never', '', 'Ingress ConfigOnly ConfigFrom.Network'),
  ...decide(/^default$/, 'IPAM.', 'Driver', 'ipam'),
  ...decide('never', 'IPAM.', 'Options Config.Subnet Config.IPRange Config.Gateway Config.AuxiliaryAddresses', 'ipam'),
]);

/**
 * The verdicts on secrets and configs. Templating is free, because a template reads only the files
 * of its own task.
 */
export const fileVerdicts: Verdicts = new Map([
  ...decide('judged', '', 'Name Labels'),
  ...decide('free', '', 'Data Templating.Name Templating.Options'),
  ...decide('never', 'Driver.', 'Name Options', 'driver'),
]);

/**
 * The verdicts on the `tscluster.*` labels of a mount. An access may set them only on a volume that
 * it owns.
 */
export const volumeLabelVerdicts: Verdicts = new Map(
  decide('judged', '', `${volumeBackupLabel.name} ${oneNodeLabel.name}`),
);

export const labelVerdicts: Readonly<Record<keyof typeof ownLabels, Verdict>> = {
  failoverDelay: 'free',
  progressDeadline: 'free',
  drainDelay: 'free',
  drainTimeout: 'free',
  dependsOn: 'judged',
  optionalDependencies: 'free',
  stopsBefore: 'judged',
  routes: 'judged',
  leaveVolume: 'free',
  sticky: 'free',
  oneNode: 'judged',
  database: 'free',
  openPorts: 'free',
  noBackup: 'free',
  rebalance: 'free',
  exclusive: 'free',
  schedule: 'free',
  scheduleZone: 'free',
  runDeadline: 'free',
  runOverlap: 'free',
  runTimeout: 'free',
  autoscale: 'free',
  devices: 'never',
  deviceRules: 'never',
  privileged: /^false$/,
  pid: /^private$/,
  ipc: /^(private|shareable)$/,
  securityOptions: /^no-new-privileges([:=]true)?$/,
  runtime: 'never',
};

/** A new key of routes does not compile without its row. */
export const routeVerdicts: Readonly<Record<keyof Route, Verdict> & Record<string, Verdict>> = {
  host: 'judged',
  certificate: 'judged',
  auth: 'judged',
  errorPage: 'judged',
  path: 'free',
  port: 'free',
  redirect: 'free',
  strip: 'free',
  protocol: 'free',
  tls: 'free',
  stripAuth: 'free',
  allow: 'free',
  headers: 'free',
  compress: 'free',
  rate: 'free',
  sticky: 'free',
};
