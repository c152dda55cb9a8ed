/**
 * Untrusted text reaches no tool that runs as root. Every string of every message is
 * replaced in turn by texts that would be commands, and each record gets them as names of fields;
 * then we look at what `ip`, `bridge`, `nft`, `conntrack`, HAProxy, the OCI runtime and the
 * container's files are given.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { isKind } from '../../../src/lib/errors.ts';
import { silentLog } from '../../../src/lib/log.ts';
import { VirtualClock } from '../../../src/lib/testing/virtual-clock.ts';
import { checkNetworkSpec } from '../../../src/manager/controlapi/network-spec.ts';
import { networkRecord } from '../../../src/manager/dispatcher/network/records.ts';
import { nodeDraft, rawSession, TestCluster, taskDraft } from '../../../src/manager/dispatcher/testing/cluster.ts';
import type { AgentMessage, AssignedTask, ManagerMessage } from '../../../src/model/messages/assignment.ts';
import type { NetworkSet, NetworkState } from '../../../src/model/networks/network.ts';
import { serviceRules, taskRules } from '../../../src/model/rules/service.ts';
import type { NetworkSpec, ServiceSpec } from '../../../src/model/spec.ts';
import { TaskState } from '../../../src/model/task-state.ts';
import { expandTemplate } from '../../../src/model/values/template.ts';
import { decodeAgentMessage, decodeManagerMessage } from '../../../src/rpc/codec.ts';
import { templateContext } from '../../../src/tasks/name.ts';
import { NetworkInbox } from '../../../src/worker/agent/network-inbox.ts';
import { sandboxRequest } from '../../../src/worker/containerd/preparation.ts';
import { defaultCapabilities } from '../../../src/worker/containerd/spec/capabilities.ts';
import { taskMounts } from '../../../src/worker/containerd/spec/mounts.ts';
import { containerSpec, type OciMount } from '../../../src/worker/containerd/spec/spec.ts';
import { planHost } from '../../../src/worker/network/host/links-and-routes.ts';
import { hostTable, hostTable6 } from '../../../src/worker/network/host/nftables.ts';
import { syncHost } from '../../../src/worker/network/host/sync.ts';
import { Connections } from '../../../src/worker/network/kernel/connections.ts';
import { emptyNamespace } from '../../../src/worker/network/kernel/state.ts';
import { Tables } from '../../../src/worker/network/kernel/table.ts';
import { NotedKernel } from '../../../src/worker/network/kernel/testing/noted-kernel.ts';
import { Departures } from '../../../src/worker/network/overlay/departures.ts';
import { Encryption } from '../../../src/worker/network/overlay/encryption.ts';
import { linkOf, wireLink } from '../../../src/worker/network/overlay/lan.ts';
import { networksInUse, planNetwork, remoteEntries } from '../../../src/worker/network/overlay/plan.ts';
import { applyPlan } from '../../../src/worker/network/overlay/sync.ts';
import type { Desired, SandboxRecord } from '../../../src/worker/network/parts.ts';
import { certificatesOf } from '../../../src/worker/network/proxy/certificates.ts';
import { changes, nothingObserved, planOf } from '../../../src/worker/network/proxy/plan.ts';
import { readRequest } from '../../../src/worker/network/readers.ts';
import { decodeState, encodeState, SandboxRecords } from '../../../src/worker/network/records.ts';
import { taskFiles } from '../../../src/worker/network/task-files.ts';
import { targetOf } from '../../../src/worker/storage/task-files.ts';
import { Volumes } from '../../../src/worker/storage/volumes.ts';

/** Each holds this word, which no tool may see. */
const word = 'pwned';
const hostile: readonly string[] = [
  `10.0.0.2 }\nadd table ip ${word}\nadd element ip tsc nodes { 10.0.0.2`,
  `10.0.0.2/24\n${word}`,
  `10.0.0.2; ${word}`,
  `10.0.0.2/24/${word}`,
  `10.0.0.2%${word}`,
  `$(${word})`,
  `\`${word}\``,
  `'${word}'`,
  `"${word}"`,
  `END\n${word}`,
  `-${word}`,
  `--${word}=1`,
  // A host name, which `nft` would ask for; longer than a name in the kernel.
  [word, 'a'.repeat(60), 'b'.repeat(60), 'invalid'].join('.'),
  `/../${word}`,
  `${word}\0`,
  `10.0.0.2\0${word}`,
  `\u001b[31m${word}`,
  `{{${word}}}`,
  word.repeat(15_000),
];

/**
 * The document with one string replaced by each hostile text, and with each as the name of one more
 * field.
 */
function* variants<T>(document: T): Generator<T> {
  yield* replaced(document, (value) => value as T);
}

function* replaced<T>(value: unknown, put: (value: unknown) => T): Generator<T> {
  if (typeof value === 'string') for (const text of hostile) yield put(text);
  if (Array.isArray(value))
    for (const [at, one] of value.entries()) yield* replaced(one, (other) => put(value.with(at, other)));
  else if (typeof value === 'object' && value !== null) {
    const fields = Object.entries(value);
    for (const [name, one] of fields) yield* replaced(one, (other) => put({ ...value, [name]: other }));
    for (const name of hostile) yield put({ ...value, [name]: fields[0]?.[1] });
  }
}

const directory = mkdtempSync(join(tmpdir(), 'tsc-hostile-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Where the word is in it; empty: nowhere. */
function around(text: string): string {
  const at = text.indexOf(word);
  return at < 0 ? '' : text.slice(Math.max(0, at - 200), at + 50);
}

/** All that a node's tools are given to make this so. */
async function toolsGet(desired: Desired): Promise<string> {
  const { self } = desired.state;
  if (self === undefined) return '';
  const kernel = new NotedKernel();
  const clock = new VirtualClock();
  const underlay = { address: self.underlay, isLocal: true, innerMtu: 1450 };
  const plan = planHost(self, { desired, internal: new Set(), underlay });
  await syncHost(kernel, plan, emptyNamespace);
  const table = hostTable({ self, desired, ...plan, refused: new Set(), view: undefined });
  const table6 = hostTable6(self, desired);
  await new Tables(kernel, undefined, true).write(table6 === undefined ? [table.plan] : [table.plan, table6]);
  const connections = new Connections(kernel, { log: silentLog, clock });
  for (const address of table.backends) connections.isGone(address);
  const departures = new Departures(connections);
  for (const network of networksInUse(desired)) {
    if (network.driver !== 'overlay') {
      for (const sandbox of desired.sandboxes.values())
        await refusable(() => wireLink(kernel, linkOf(sandbox, network, 1)));
      continue;
    }
    await new Encryption(kernel).bring(self, desired.state);
    const remote = remoteEntries(network, self, desired.state);
    const made = planNetwork(network, self, { desired, prefix: 'tsc', underlay, bridgeNetfilter: true, remote });
    await applyPlan(kernel, made, { state: emptyNamespace, tables: new Tables(kernel, made.netns, true) });
    for (const state of [desired.state, { ...desired.state, tasks: new Map() }])
      departures.changed(network.id, made.netns, state);
  }
  await clock.advance(1);
  await connections.close();
  return kernel.given.join('\n');
}

async function refusable<T>(work: () => T | Promise<T>): Promise<T | undefined> {
  try {
    return await work();
  } catch (error) {
    if (!isKind(error, 'invalid') && !isKind(error, 'unimplemented') && !isKind(error, 'failed_precondition'))
      throw error;
    return undefined;
  }
}

const onBoth = [
  { networkId: 'app', addresses: ['10.0.1.5/24', 'fd00::5/64'] },
  { networkId: 'lan', addresses: ['192.168.7.5/24'] },
];
const sandbox: SandboxRecord = {
  taskId: 'here',
  mode: 'own',
  netns: 'tsc-here',
  gateway: '172.28.1.2',
  attachments: onBoth,
  hostPorts: [{ port: 9090, protocol: 'tcp', target: 80, hostIp: '10.0.0.1' }],
  nameservers: ['9.9.9.9'],
};
const peerOf = (number: number) => ({
  nodeId: `n${number}`,
  underlay: `10.0.0.${number}`,
  gatewaySubnet: `172.28.${number}.0/24`,
  ingressAddress: `10.255.0.${number}`,
});
const good = peerOf(3);
const records = {
  self: { ...peerOf(1), dataPathPort: 4789, gatewayPools: ['172.28.0.0/14'], ingressPool: '10.255.0.0/16' },
  peers: [peerOf(2)],
  networks: [
    {
      id: 'app',
      name: 'app',
      driver: 'overlay',
      vni: 4097,
      subnets: [
        { subnet: '10.0.1.0/24', gateway: '10.0.1.1', range: '10.0.1.0/25', reserved: ['10.0.1.9'] },
        { subnet: 'fd00::/64', gateway: 'fd00::1' },
      ],
      internal: false,
      options: { 'com.docker.network.driver.mtu': '1400', encrypted: '' },
      keys: [{ number: 1, secret: 'ab'.repeat(32) }],
    },
    {
      id: 'lan',
      name: 'lan',
      driver: 'macvlan',
      vni: 0,
      subnets: [{ subnet: '192.168.7.0/24', gateway: '192.168.7.1' }],
      internal: false,
      options: { parent: 'eth0', macvlan_mode: 'bridge' },
    },
  ],
  tasks: [
    {
      taskId: 'there',
      nodeId: 'n2',
      serviceId: 'web',
      names: ['web.1.there'],
      attachments: [{ networkId: 'app', addresses: ['10.0.1.6/24', 'fd00::6/64'] }],
      gateway: '172.28.2.2',
      active: true,
    },
  ],
  services: [
    {
      id: 'web',
      name: 'web',
      mode: 'vip',
      networks: [{ networkId: 'app', addresses: ['10.0.1.2/24', 'fd00::2/64'], aliases: ['www'] }],
      ports: [{ protocol: 'tcp', published: 8080, target: 80, source: 'preserve', hostIp: '10.0.0.1' }],
    },
  ],
} satisfies Partial<NetworkSet>;
const nothingRemoved = { removedPeers: [], removedNetworks: [], removedTasks: [], removedServices: [] };
const full = { kind: 'full', appliesTo: 0, resultsIn: 1, ...nothingRemoved } as const;

function stateOf(received: typeof records, inbox = new NetworkInbox()): NetworkState | undefined {
  const set = { ...full, ...received, peers: [...(received.peers ?? []), good] };
  const message = decodeManagerMessage({ kind: 'network', set } satisfies ManagerMessage);
  if (message.kind === 'network') inbox.add(message.set);
  return inbox.state();
}

const sandboxes = new Map([[sandbox.taskId, sandbox]]);

test('managers, state on disk: a record of networks that holds no value is left out, and the others count', async () => {
  const state = stateOf(records);
  const wanted = state === undefined ? '' : await toolsGet({ state, sandboxes });
  for (const part of ['10.0.0.2', 'fd00::6', '8080', '9090', 'macvlan', '1400', '--reply-src', 'xfrm state add']) {
    expect(wanted).toContain(part);
  }
  const seen = new Set<string>();
  for (const received of variants(records)) {
    const inbox = new NetworkInbox();
    const changed = await refusable(() => stateOf(received, inbox));
    if (changed === undefined) continue;
    const onDisk = JSON.stringify({ format: 1, version: 1, ...received, peers: [...(received.peers ?? []), good] });
    expect(encodeState(decodeState(onDisk))).toBe(encodeState(changed));
    // Most lack the record, and are alike.
    if (seen.has(encodeState(changed))) continue;
    seen.add(encodeState(changed));
    const text = await toolsGet({ state: changed, sandboxes });
    expect(around(text)).toBe('');
    if (changed.self !== undefined) expect(text).toContain(good.underlay);
    else if (received.self !== undefined) expect(inbox.problems()).not.toEqual([]);
  }
});

test('managers: no text of a site adds a word or a command for HAProxy, costs another site, or is stored', () => {
  const route = { serviceId: 'web', path: '/a', port: 80, strip: true, protocol: 'h2c', secure: true };
  const pem = '-----BEGIN PRIVATE KEY-----\nAAAA\n\n-----END PRIVATE KEY-----\n';
  const guard = { allow: ['10.8.0.0/16'], credentials: 'bWU6cHc=' };
  const routes = [
    {
      ...route,
      redirect: 'b.test',
      credentials: 'bWU6cHc=',
      stripAuth: true,
      guard,
      rate: 60,
      page: 'PHA+YQpi',
      compress: true,
      headers: { Server: 'a b' },
    },
  ];
  const site = { host: 'a.test', routes, pem, thumbprint: 't'.repeat(43) };
  const sent = { site, trust: { blocks: ['10.9.0.0/16'], proxyProtocol: true }, tasks: records.tasks };
  const forms = [
    /^add server (b\d+|probe)\/[\w.:-]+ [\d.]+:80( id \d+)? weight 1( pool-max-conn \d+ pool-purge-delay \w+ proto h2 ws h1)? (backup|track checks\/c\d+)$/,
    /^set server checks\/c\d+ addr [\d.]+ port 80$/,
    /^add server probe\/none 127\.0\.0\.1:1 weight 1$/,
    /^enable server (b\d+|probe|checks)\/[\w.:-]+$/,
    /^add map \/run\/\w+\.map \w[\w./-]{0,510} [\w.:/,-]{1,300}((\|[\w.:/,-]{1,300}){11}\|[\w:+/=-]{1,4100}\|\d{1,4}(\|[\w-]{1,24}){5})?$/,
    /^add map \/run\/(users|pages)\.map [\w/]{24,129} ([\w+/=]{1,26700}|-)$/,
  ];
  for (const one of [sent, ...variants(sent)]) {
    const sites = [one.site, { host: 'good.test', routes: [route] }];
    const state = stateOf({ ...records, tasks: one.tasks, trust: one.trust, sites }) ?? expect.fail();
    const commands = changes(planOf(state, nothingObserved, new Map()), nothingObserved, '/run');
    if (one === sent) expect(commands).toHaveLength(20);
    expect(commands.filter((command) => !forms.some((form) => form.test(command)))).toEqual([]);
    expect(commands.join()).toContain(' good.test/a/ ');
    for (const given of certificatesOf(state, '/run', Date.now()))
      expect(given.pem).not.toMatch(/^\n|\n\n|\n$|[^\w\n +/=-]/);
    expect(encodeState(state)).not.toMatch(/PRIVATE|bWU6cHc/);
  }
});

test("the node's own files: a record of a task that holds no value is left out", async () => {
  const state = stateOf(records);
  if (state === undefined) throw new Error('a good state');
  const home = join(directory, 'sandboxes', sandbox.taskId);
  for (const stored of variants(sandbox)) {
    await mkdir(home, { recursive: true });
    await writeFile(join(home, 'sandbox.json'), JSON.stringify(stored));
    const found = await new SandboxRecords(directory).load();
    const known = new Map(found.flatMap((one) => (one.mode === 'host' ? [] : [[one.taskId, one]])));
    expect(around(await toolsGet({ state, sandboxes: known }))).toBe('');
  }
});

const underlayOf = (number: number) => `10.1.${number >> 8}.${number & 255}`;
const subnetOf = (number: number) => `172.${16 + (number >> 8)}.${number & 255}`;
const gatewayOf = (number: number) => `${subnetOf(number)}.2`;

const description = {
  hostname: 'rogue',
  platform: { architecture: 'x86_64', os: 'linux' },
  resources: {
    NanoCPUs: 1,
    GenericResources: [
      { NamedResourceSpec: { Kind: 'GPU', Value: 'a' } },
      { DiscreteResourceSpec: { Kind: 'SSD', Value: 1 } },
    ],
  },
  engine: { version: '1', labels: { zone: 'a' }, plugins: [{ type: 'Log', name: 'json-file' }] },
};
const status = {
  state: TaskState.running,
  timestamp: 1,
  message: 'started',
  err: '',
  container: { containerId: 'c', pid: 1, exitCode: 0, gateway: gatewayOf(0) },
  ports: [{ TargetPort: 80, PublishedPort: 8080, Protocol: 'tcp', PublishMode: 'host', HostIP: '10.0.0.1' }],
};
/** One of each kind, as `n0` sends it. */
const agentMessages: { readonly [K in AgentMessage['kind']]: Extract<AgentMessage, { readonly kind: K }> } = {
  hello: { kind: 'hello', description, addr: underlayOf(0) },
  describe: { kind: 'describe', description },
  beat: { kind: 'beat' },
  leaving: { kind: 'leaving' },
  lease: { kind: 'lease', askedAt: 1, held: ['t0'], wanted: ['t0'] },
  status: { kind: 'status', reports: [{ taskId: 't0', status }] },
  networkAck: {
    kind: 'networkAck',
    version: 1,
    problems: [{ serviceId: 'web', networkId: 'app', message: 'no' }],
    busyTasks: ['t0'],
  },
  volumes: {
    kind: 'volumes',
    volumes: [{ name: 'data', usedBy: 'web.1', usedAt: 1, earlier: [{ usedBy: 'db.1', usedAt: 0 }] }],
  },
  unusedImages: { kind: 'unusedImages', names: ['docker.io/library/nginx:1'] },
  pastLogs: { kind: 'pastLogs', serviceIds: ['web'] },
  routeTallies: { kind: 'routeTallies', tallies: [{ serviceId: 'web', address: 'a.test', answers: 100, errors: 6 }] },
};

/** The same from another node. */
function sentBy(number: number, message: AgentMessage): AgentMessage {
  const own = new Map([
    ['t0', `t${number}`],
    [underlayOf(0), underlayOf(number)],
    [gatewayOf(0), gatewayOf(number)],
  ]);
  return JSON.parse(JSON.stringify(message), (_, value: unknown) => own.get(value as string) ?? value) as AgentMessage;
}

/**
 * Every message in each variant, each from a node of its own; answers with what `n0` learns of the
 * others.
 */
async function stateAfterRogues() {
  const { hello, status: report } = agentMessages;
  const talks = Object.values(agentMessages).flatMap((sample) =>
    [...variants<AgentMessage>(sample)].map((message) =>
      sample === hello ? [message, report] : [hello, message, report],
    ),
  );
  const all = [[], ...talks, [hello, report]];
  const cluster = new TestCluster();
  await cluster.start();
  await cluster.change((tx) => {
    const spec = { Name: 'web', Labels: {}, Mode: {}, TaskTemplate: { ContainerSpec: { Image: 'x' } } };
    const endpoint = { ports: [{ TargetPort: 80, PublishedPort: 8080 }], vips: [], specVersion: 1 };
    tx.create('service', { id: 'web', spec, specVersion: 1, endpoint });
  });
  for (const [number, messages] of all.entries()) {
    await cluster.change((tx) => {
      const ingressAddress = `10.255.${number >> 8}.${number & 255}`;
      const network = { gatewaySubnet: `${subnetOf(number)}.0/24`, ingressAddress };
      tx.create('node', { ...nodeDraft(`n${number}`), network });
      tx.create('task', taskDraft(`t${number}`, `n${number}`));
    });
    const { left } = rawSession(cluster, `n${number}`);
    for (const message of messages) {
      const decoded = await refusable(() => decodeAgentMessage(sentBy(number, message)));
      if (decoded !== undefined) left.send(decoded);
    }
    await cluster.clock.advance(5);
    left.close();
  }
  await cluster.clock.advance(100);
  const observer = rawSession(cluster, 'n0');
  observer.left.send(hello);
  await cluster.clock.advance(100);
  const inbox = new NetworkInbox();
  for (const message of observer.received) if (message.kind === 'network') inbox.add(message.set);
  return { state: inbox.state(), last: all.length - 1 };
}

test('workers: nothing that they say reaches the tools of other nodes', async () => {
  const { state, last } = await stateAfterRogues();
  expect(state?.peers.size).toBeGreaterThan(900);
  const text = state === undefined ? '' : await toolsGet({ state, sandboxes });
  expect(text).toContain(underlayOf(last));
  expect(text).toContain(gatewayOf(last));
  expect(around(text)).toBe('');
});

const image = {
  os: 'linux',
  architecture: 'amd64',
  variant: '',
  entrypoint: ['/entry'],
  command: [],
  env: [],
  workingDir: '/',
  user: '',
  stopSignal: '',
  volumes: [],
  shell: [],
  healthcheck: undefined,
  diffIds: [],
};
const host = {
  hostname: 'h',
  arch: 'x64',
  kernel: '6.1.0',
  capabilities: defaultCapabilities,
  swapAccounting: true,
  cgroupV2: false,
  nofile: 4096,
};
const user = { uid: 1, gid: 2, additionalGids: [], home: '/' };
const file = { Name: 'key', UID: '0', GID: '0', Mode: 292 };
const service = {
  Name: 'web',
  Labels: { team: 'a' },
  Mode: { Replicated: { Replicas: 1 } },
  EndpointSpec: {
    Mode: 'vip',
    Ports: [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: 9090, PublishMode: 'host', HostIP: '10.0.0.1' }],
  },
  TaskTemplate: {
    Networks: [{ Target: 'app', Aliases: ['www'] }],
    ContainerSpec: {
      Image: 'nginx:1',
      Labels: { a: 'b' },
      Command: ['run'],
      Args: ['it'],
      Hostname: 'web-{{.Task.Slot}}',
      Env: ['A=b'],
      Dir: '/srv',
      User: '1:2',
      Groups: ['3'],
      StopSignal: 'SIGTERM',
      Mounts: [
        { Type: 'bind', Source: '/', Target: '/host', BindOptions: { Propagation: 'rprivate' } },
        { Type: 'volume', Source: 'data', Target: '/data', VolumeOptions: { NoCopy: true } },
        { Type: 'tmpfs', Target: '/tmp', TmpfsOptions: { SizeBytes: 1024 } },
      ],
      Healthcheck: { Test: ['CMD', 'true'] },
      Hosts: ['10.9.9.9 db db.local'],
      DNSConfig: { Nameservers: ['9.9.9.9'], Search: ['example.org'], Options: ['ndots:2'] },
      Secrets: [{ File: file, SecretID: 'secret', SecretName: 'key' }],
      Sysctls: { 'net.core.somaxconn': '1024' },
      CapabilityAdd: ['CAP_NET_ADMIN'],
      Ulimits: [{ Name: 'nofile', Soft: 1, Hard: 2 }],
    },
  },
} satisfies ServiceSpec;
const assigned: AssignedTask = {
  id: 'here',
  serviceId: 'web',
  serviceName: 'web',
  serviceLabels: { team: 'a' },
  slot: 1,
  nodeId: 'n1',
  spec: service.TaskTemplate,
  specVersion: 1,
  endpoint: service.EndpointSpec,
  desired: TaskState.running,
  status: { state: TaskState.assigned, timestamp: 0, message: '', err: '' },
  attachments: onBoth,
};

/**
 * What a task makes of its node: what the tools are given, the lines of its files, and the
 * runtime's spec.
 */
async function taskOnNode(task: AssignedTask, state: NetworkState) {
  const templates = templateContext(task, { hostname: 'h', platform: { architecture: 'x86_64', os: 'linux' } });
  const hostname = expandTemplate(task.spec.ContainerSpec.Hostname ?? '', templates, 'hostname');
  taskRules.check(task.spec);
  const request = readRequest(sandboxRequest(task, hostname));
  const { taskId, attachments, hostPorts, dns } = request;
  const record = { ...sandbox, netns: `tsc-${taskId}`, taskId, attachments, hostPorts, nameservers: dns.nameservers };
  const files = taskFiles(request, { hosts: '', resolvConf: '' }, undefined);
  const paths = { hostsPath: '/hosts', resolvConfPath: '/resolv.conf', hostnamePath: '/hostname' };
  const mounts = await taskMounts({
    task,
    image,
    templates,
    volumes: new Volumes({ directory: join(directory, 'volumes'), clock: new VirtualClock() }),
    taskFiles: { write: async (_, all) => all.map((one) => ({ source: '/memory/0', destination: targetOf(one) })) },
    dependencies: {
      secret: (id) => ({ id, spec: { Name: 'key', Labels: {}, Data: 'aGk=' } }),
      config: () => undefined,
    },
    sandbox: { taskId, netnsPath: '/run/netns/x', ...paths },
    canProtectSubmounts: async () => true,
    withImage: async () => {},
  });
  const hostPaths = { netnsPath: '/run/netns/x', cgroupsPath: `/tscluster/${taskId}`, initPath: undefined };
  const spec = containerSpec({ task, image, user, host, hostname, templates, mounts, ...hostPaths });
  return {
    tools: await toolsGet({ state, sandboxes: new Map([[taskId, record]]) }),
    lines: Object.values(files).map((text) => text.split(/[\n\r]/).length),
    spec: spec as Record<'process' | 'linux', object> & { mounts: readonly OciMount[]; hostname: string },
  };
}

/** Where a container's own words belong; everywhere else there are values. */
function withoutFreeText(spec: Awaited<ReturnType<typeof taskOnNode>>['spec']): string {
  const { mounts, hostname: _, process, linux, ...rest } = spec;
  const own = { ...process, args: [], env: [], cwd: '' };
  return JSON.stringify([rest, own, { ...linux, sysctl: {} }, mounts.map(({ type, options }) => [type, options])]);
}

async function expectHarmless(task: AssignedTask, state: NetworkState, usual: Awaited<ReturnType<typeof taskOnNode>>) {
  const made = await refusable(() => taskOnNode(task, state));
  if (made === undefined) return;
  expect(around(made.tools)).toBe('');
  expect(around(withoutFreeText(made.spec))).toBe('');
  expect(JSON.stringify(made.spec)).not.toMatch(/(?<!\\)\\u0000/);
  expect(made.lines).toEqual(usual.lines);
}

test('managers and tasks on disk: a task has its own words in its arguments and environment only', async () => {
  const state = stateOf(records);
  if (state === undefined) throw new Error('a good state');
  const usual = await taskOnNode(assigned, state);
  expect(usual.tools).toContain('9090');
  for (const task of variants(assigned)) await expectHarmless(task, state, usual);
});

test('clients: what the control API lets through is as harmless', async () => {
  const state = stateOf(records);
  if (state === undefined) throw new Error('a good state');
  const usual = await taskOnNode(assigned, state);
  let accepted = 0;
  for (const spec of variants<ServiceSpec>(service)) {
    const checked = await refusable(() => (serviceRules.check(spec), spec));
    if (checked === undefined) continue;
    accepted += 1;
    await expectHarmless({ ...assigned, spec: spec.TaskTemplate, endpoint: spec.EndpointSpec ?? {} }, state, usual);
  }
  expect(accepted).toBeGreaterThan(50);
  const Config = [{ Subnet: '192.168.7.0/24', Gateway: '192.168.7.1', IPRange: '192.168.7.0/25' }];
  const lan = { Name: 'lan', Labels: {}, Driver: 'macvlan', Options: { parent: 'eth0' }, IPAM: { Config } };
  for (const spec of variants<NetworkSpec>(lan)) {
    if ((await refusable(() => (checkNetworkSpec(spec), spec))) === undefined) continue;
    const [{ Subnet: subnet = '', Gateway: gateway = '' } = {}] = spec.IPAM?.Config ?? [];
    const meta = { version: 1, createdAt: 0, updatedAt: 0 };
    const record = networkRecord({ id: 'lan', meta, spec, allocation: { vni: 0, subnets: [{ subnet, gateway }] } });
    const networks = new Map(record === undefined ? [] : [[record.id, record]]);
    expect(around(await toolsGet({ state: { ...state, networks }, sandboxes }))).toBe('');
  }
});
