/**
 * Writes samples of this version's files and messages, for `test/versions.test.ts`: every later
 * version must read them. Run it once before a release (`design/versions.md`).
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { instantNetwork, MemoryBus } from 'raft-ts/sim';
import { MemoryFileSystem } from 'raft-ts/wal';
import { version } from '../src/lib/installation.ts';
import { silentLog } from '../src/lib/log.ts';
import { realClock, realRandom } from '../src/lib/real.ts';
import { newNode } from '../src/manager/ca/ca.ts';
import { RaftMember } from '../src/manager/raft/member.ts';
import { raftRuntime } from '../src/manager/raft/runtime.ts';
import { openRaftStorage } from '../src/manager/raft/storage.ts';
import { createStore, type MemoryStore } from '../src/manager/store/store.ts';
import { tableNames } from '../src/model/objects.ts';
import { newCluster } from '../src/node/founding.ts';
import { sealBackup } from '../src/pki/backup.ts';
import { createFileTaskDb } from '../src/worker/task-db-file.ts';

const addresses = { listenAddr: '0.0.0.0:2377', advertiseAddr: '10.0.0.1:2377' };
const network = { addressPools: ['10.0.0.0/8'], subnetSize: 24, dataPathPort: 4789 };
const pools = { gatewayPools: ['10.248.0.0/14'], ingressPool: '10.255.0.0/16' };

const spec = { ContainerSpec: { Image: 'nginx:1.27', Env: ['A=1'] }, RestartPolicy: { Condition: 'any', Delay: 0 } };
const serviceSpec = {
  Name: 'web',
  Labels: { tier: 'front' },
  TaskTemplate: spec,
  Mode: { Replicated: { Replicas: 2 } },
};
const status = { state: 512, timestamp: 1_767_225_600_000, message: 'started', err: '' } as const;
const endpoint = { Mode: 'vip' } as const;
const description = {
  hostname: 'host2',
  platform: { architecture: 'x86_64', os: 'linux' },
  resources: { NanoCPUs: 2e9, MemoryBytes: 4 * 2 ** 30 },
  engine: { version, labels: { rack: '1' }, plugins: [{ type: 'Volume', name: 'local' }] },
};

/** One object of each table at least; the tasks share their spec. */
async function fill(store: MemoryStore): Promise<void> {
  await store.transact((tx) => {
    tx.create('node', { ...newNode('node2', 'worker', 'active', tx.now), description });
    tx.create('network', { id: 'network1', spec: { Name: 'shop', Labels: {}, Driver: 'overlay' } });
    tx.create('secret', { id: 'secret1', spec: { Name: 'password', Labels: {}, Data: 'czNjcmV0' } });
    tx.create('config', { id: 'config1', spec: { Name: 'settings', Labels: {}, Data: 'eA==' } });
    tx.create('service', { id: 'service1', spec: serviceSpec, specVersion: 1 });
    tx.create('revision', { id: 'revision1', serviceId: 'service1', number: 1, spec: serviceSpec, since: tx.now });
    const access = { fingerprint: 'f', caPem: '', expiresAt: tx.now };
    tx.create('access', { id: 'access1', name: 'laptop', readOnly: true, ...access });
    for (const slot of [1, 2]) tx.create('task', { ...taskOf(slot), restarts: [] });
  });
}

function taskOf(slot: number) {
  const names = { serviceId: 'service1', serviceName: 'web', serviceLabels: serviceSpec.Labels };
  return {
    id: `task${slot}`,
    ...names,
    slot,
    nodeId: 'node2',
    spec,
    specVersion: 1,
    endpoint,
    desired: 512,
    status,
  } as const;
}

async function main(): Promise<void> {
  const founder = { clock: realClock, random: realRandom, addresses, network: { ...network, ...pools } };
  const { nodeId, identity, bootstrap } = newCluster({ ...addresses, availability: '' }, founder);
  const fileSystem = new MemoryFileSystem();
  const store = createStore({ proposer: null, now: () => realClock.now() });
  const runtime = raftRuntime(realClock, realRandom);
  const self = { raftId: 1, nodeId, addr: addresses.advertiseAddr };
  const dataKeys = identity.raft?.dataKeys ?? [];
  const transport = new MemoryBus(instantNetwork(runtime)).join(1);
  const storage = openRaftStorage({ directory: '/raft', random: realRandom, dataKeys, fileSystem });
  const ports = { ...storage, transport, runtime };
  const raft = await RaftMember.open({ self, store, ports, clock: realClock, log: silentLog, bootstrap: true });
  if (!raft.isLeader()) await new Promise<void>((resolve) => void raft.onLeadership((leads) => leads && resolve()));
  await bootstrap(store);
  await fill(store);
  await raft.replaceFiles(store.view.version); // all of it is in a snapshot
  await store.transact((tx) => {
    const service = tx.get('service', 'service1');
    if (service !== undefined)
      tx.update('service', { ...service, spec: { ...serviceSpec, Labels: {} }, specVersion: 2 });
    tx.remove('task', 'task2');
  });
  await raft.close();
  const cluster = store.view.cluster();
  if (cluster === undefined) throw new Error('there is no cluster');
  const fixture = {
    version,
    ...{ identity, raft: await filesOf(fileSystem, ['/raft/log', '/raft/snapshots']) },
    objects: Object.fromEntries(tableNames.map((table) => [table, [...store.view.list(table)]])),
    backup: await packed(sealBackup(cluster, store.snapshot(), realClock.now())),
    tasks: await taskJournal(),
    messages: { agent: agentMessages, manager: managerMessages },
  };
  const path = join(import.meta.dirname, `../test/fixtures/versions/${version}.json`);
  writeFileSync(path, `${JSON.stringify(fixture, undefined, 1)}\n`);
}

async function filesOf(files: MemoryFileSystem, folders: readonly string[]): Promise<Record<string, string>> {
  const result: Record<string, string> = {};
  for (const folder of folders)
    for (const name of await files.list(folder)) {
      const bytes = files.peek(`${folder}/${name}`);
      if (bytes !== undefined) result[`${folder}/${name}`] = gzipSync(bytes).toString('base64');
    }
  return result;
}

async function packed(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const all: Uint8Array[] = [];
  for await (const chunk of chunks) all.push(chunk);
  return Buffer.concat(all).toString('base64');
}

async function taskJournal(): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'fixture-'));
  const path = join(folder, 'tasks');
  const db = createFileTaskDb({ path });
  await db.load();
  await db.write([{ kind: 'put', entry: { task: taskOf(1), status, bootId: 'boot' } }]);
  await db.close();
  const text = readFileSync(path, 'utf8');
  rmSync(folder, { recursive: true });
  return text;
}

const agentMessages = [
  { kind: 'hello', description, addr: '10.0.0.2' },
  { kind: 'describe', description },
  { kind: 'beat' },
  { kind: 'leaving' },
  { kind: 'status', reports: [{ taskId: 'task1', status }] },
  { kind: 'networkAck', version: 1, problems: [{ serviceId: 'service1', message: 'port 80 is taken' }] },
  {
    kind: 'log',
    subscription: 's',
    lines: [{ taskId: 'task1', stream: 'stdout', time: '2026-01-01T00:00:00Z', text: 'x' }],
  },
  { kind: 'logEnd', subscription: 's', error: '' },
];
const set = { kind: 'full', appliesTo: 0, resultsIn: 1, tasks: [taskOf(1)], secrets: [], configs: [] };
const managerMessages = [
  { kind: 'welcome', session: 'x', heartbeatMs: 1_000 },
  { kind: 'beatAck', heartbeatMs: 1_000 },
  { kind: 'redirect', leader: null },
  { kind: 'removed' },
  { kind: 'assignments', set: { ...set, removedTasks: [], removedSecrets: [], removedConfigs: [] } },
  { kind: 'statusAck', reports: [{ taskId: 'task1', state: 512 }] },
  { kind: 'managers', peers: [{ nodeId: 'node1', addr: '10.0.0.1:2377' }] },
  { kind: 'role', role: 'worker' },
  { kind: 'certificate', issuerKey: '', trustRoot: '' },
  { kind: 'logClose', subscription: 's' },
];

await main();
process.exit(0);
