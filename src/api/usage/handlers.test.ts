/** The route, with the real history of two agents behind it. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { ByteStream, type Frame } from '../../lib/byte-stream.ts';
import { silentLog } from '../../lib/log.ts';
import { realClock, realRandom } from '../../lib/real.ts';
import { memoryDuplex } from '../../lib/testing/memory-duplex.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import type { FromNode, NodeStream, ToNode } from '../../model/messages/node-stream.ts';
import type { ClusterUsage } from '../../model/messages/usage.ts';
import type { Peer } from '../../rpc/port.ts';
import { ManagerStreams } from '../../worker/agent/manager-streams.ts';
import { UsageHistory } from '../../worker/agent/usage-history.ts';
import { MemoryExecutor } from '../../worker/executor/memory.ts';
import { TestApi, web } from '../testing/fake-node.ts';

let api: TestApi;
let clock: VirtualClock;
let serviceId: string;
let running: { id: string; serviceId: string; nodeId: string }[];
let streams: NodeStream[];
let histories: Map<string, UsageHistory>;

/** Every task uses half a core, 100 bytes and 1,000 bytes a second. Every host uses two cores. */
function startHistory(nodeId: string): UsageHistory {
  const ms = () => clock.monotonic();
  const meter = {
    host: () => ({ cpuNs: ms() * 2e6, workingSetBytes: 5_000 }),
    task: () => ({ cpuNs: ms() * 5e5, workingSetBytes: 100, receivedBytes: ms(), sentBytes: 1e9 - ms() }),
    limitsHit: () => expect.fail(),
  };
  const history = new UsageHistory({ meter, clock, running: () => running.filter((task) => task.nodeId === nodeId) });
  history.start();
  return history;
}

async function run(id: string, nodeId: string): Promise<void> {
  await api.node.addTask(id, serviceId, { nodeId, slot: Number(id.slice(1)) });
  running.push({ id, serviceId, nodeId });
}

const usage = async (query: string) => (await api.get(`/tscluster/usage?${query}`)).body as unknown as ClusterUsage;

beforeEach(async () => {
  [api, clock, running, streams] = [await TestApi.make(), new VirtualClock(), [], []];
  serviceId = await api.service(web());
  for (const id of ['a', 'b']) await api.node.addNode(id);
  await run('t1', 'a');
  await run('t2', 'b');
  histories = new Map(['a', 'b'].map((id) => [id, startHistory(id)]));
  api.node.openStream = async (nodeId) => {
    const { left, right } = memoryDuplex<Frame<FromNode>, Frame<ToNode>>(realClock);
    const dialer = { dial: () => ({ openStream: () => left, close: () => {} }) as unknown as Peer };
    const executor = new MemoryExecutor({ clock, random: realRandom });
    void new ManagerStreams({ executor, history: histories.get(nodeId), dialer, clock, log: silentLog }).open('', '');
    const stream: NodeStream = new ByteStream(right);
    streams.push(stream);
    await stream.messages().next();
    return stream;
  };
  await clock.advance(20_001);
});
afterEach(() => api.app.close());

test('a service is the sum of its tasks, a node is its host, and a falling counter is no negative rate', async () => {
  const { version } = api.node.store.view;
  const { tasks, services, nodes, history } = await usage('');
  expect(tasks['t1']).toEqual({ cpus: 0.5, memoryBytes: 100, receivedBytesPerS: 1_000, sentBytesPerS: 0 });
  expect(services[serviceId]).toMatchObject({ cpus: 1, memoryBytes: 200 });
  expect(nodes['a']).toMatchObject({ cpus: 2, memoryBytes: 5_000, receivedBytesPerS: 1_000 });
  expect(history).toEqual([]);
  expect(api.node.store.view.version).toBe(version);
});

test('the history of a service includes its ended tasks, and covers 15 minutes', async () => {
  running.pop();
  await clock.advance(10_000);
  const { history, tasks, at: answeredAt } = await usage('service=web&history=1');
  expect(answeredAt).toBe(api.node.clock.now());
  expect(history.map(({ cpus }) => cpus)).toEqual([1, 1, 0.5]);
  expect(history.map(({ at }) => api.node.clock.now() - at)).toEqual([20_000, 10_000, 0]);
  expect(Object.keys(tasks)).toEqual(['t1']);
  await clock.advance(1_000_000);
  expect((await usage('service=web&history=1')).history.map(({ cpus }) => cpus)).toEqual(Array(90).fill(0.5));
  expect((await usage('task=t2&history=1')).history).toEqual([]);
  expect((await usage('node=b&history=1')).history.map(({ cpus }) => cpus)).toEqual(Array(90).fill(2));
});

test('a new task has a rate before the next sample', async () => {
  await run('t3', 'a');
  const { tasks } = await clock.settle(histories.get('a')?.query({ history: false }) ?? expect.fail(), 1_000);
  expect(tasks['t3']?.cpus).toBe(0.5);
});

test('a node that is down is named, and no other node can report its tasks', async () => {
  await api.node.addNode('c', { status: { state: 'down', message: '', addr: '', since: 0 } });
  await run('t3', 'c');
  running.push({ id: 't3', serviceId, nodeId: 'a' });
  await clock.advance(20_000);
  const { tasks, unreported } = await usage('service=web');
  expect(Object.keys(tasks).sort()).toEqual(['t1', 't2']);
  expect(unreported).toEqual({ c: expect.stringContaining('is down') });
  expect((await api.get('/tscluster/usage?service=nope')).status).toBe(404);
});

test('requests share a stream to the node, which ends when no client asks', async () => {
  await usage('task=t1');
  await usage('task=t1');
  expect(streams.map(({ ended }) => ended.aborted)).toEqual([false]);
  await api.node.clock.advance(30_000);
  await usage('task=t1');
  expect(streams.map(({ ended }) => ended.aborted)).toEqual([true, false]);
});
