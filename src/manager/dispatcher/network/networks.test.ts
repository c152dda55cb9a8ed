import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Pace } from '../../../lib/pace.ts';
import type { ManagerMessage } from '../../../model/messages/assignment.ts';
import type { NetworkProblem } from '../../../model/objects.ts';
import { TaskState } from '../../../model/task-state.ts';
import { NetworkInbox } from '../../../worker/agent/network-inbox.ts';
import type { Draft } from '../../store/port.ts';
import { nodeDraft, rawSession, TestCluster, taskDraft } from '../testing/cluster.ts';
import { difference, impliedState } from '../testing/implied.ts';
import { Networks } from './index.ts';

type RawSession = ReturnType<typeof rawSession>;

const nodeIds = ['n1', 'n2', 'n3'];
const attachments = [{ networkId: 'net', addresses: ['10.0.0.5/24'] }];
const ready = { state: 'ready', message: '', addr: '10.0.0.9', since: 0 } as const;
const nodeNetwork = (number: number) => ({
  gatewaySubnet: `172.28.${number}.0/24`,
  ingressAddress: `10.255.0.${number}`,
});

function running(id: string, nodeId: string, over: Partial<Draft<'task'>> = {}): Draft<'task'> {
  const status = { state: TaskState.running, timestamp: 1, message: 'started', err: '' };
  return taskDraft(id, nodeId, { status, attachments, ...over });
}

/** `web` on n1 and `other` on n2, both on one network; n3 has nothing of it. */
async function twoTasks(web: Partial<Draft<'task'>> = {}) {
  const cluster = new TestCluster();
  await cluster.start();
  await cluster.change((tx) => {
    for (const [at, id] of nodeIds.entries())
      tx.create('node', { ...nodeDraft(id), status: ready, network: nodeNetwork(at + 1) });
    tx.create('network', {
      id: 'net',
      spec: { Name: 'net', Labels: {}, Driver: 'overlay' },
      allocation: { vni: 4097, subnets: [{ subnet: '10.0.0.0/24', gateway: '10.0.0.1' }] },
    });
    tx.create('task', running('web', 'n1', web));
    tx.create('task', running('other', 'n2', { serviceId: 'other', serviceName: 'other' }));
  });
  return cluster;
}

async function connected(cluster: TestCluster): Promise<readonly [RawSession, RawSession, RawSession]> {
  const [n1, n2, n3] = nodeIds.map((id) => rawSession(cluster, id));
  if (n1 === undefined || n2 === undefined || n3 === undefined) throw new Error('three nodes');
  for (const session of [n1, n2, n3]) {
    await session.hello();
    acknowledge(session);
  }
  await cluster.clock.advance(10);
  return [n1, n2, n3];
}

function acknowledge(session: RawSession, problems: readonly NetworkProblem[] = []): void {
  const version = networkSets(session.received).at(-1)?.resultsIn ?? 0;
  session.left.send({ kind: 'networkAck', version, problems });
}

/** The sessions send heartbeats meanwhile. */
async function pass(cluster: TestCluster, seconds: number, sessions: readonly RawSession[]): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    for (const session of sessions) session.left.send({ kind: 'beat' });
    await cluster.clock.advance(1_000);
  }
}

function networkSets(messages: readonly ManagerMessage[]) {
  return messages.flatMap((message) => (message.kind === 'network' ? [message.set] : []));
}

function stop(cluster: TestCluster, id = 'web', desired: Draft<'task'>['desired'] = TaskState.shutdown) {
  return cluster.change((tx) => {
    const task = tx.get('task', id);
    if (task !== undefined) tx.update('task', { ...task, desired });
  });
}

/** The task's desired state as last sent to the node. */
function sentState(session: RawSession, id = 'web'): number | undefined {
  return session
    .sets()
    .flatMap((set) => set.tasks)
    .findLast((task) => task.id === id)?.desired;
}

describe('a node that registers', () => {
  test('receives the networks before its tasks, which bring their addresses', async () => {
    const cluster = await twoTasks();
    const [n1, , n3] = await connected(cluster);
    expect(n1.received.map(({ kind }) => kind).slice(2, 5)).toEqual(['role', 'network', 'assignments']);
    const [set] = networkSets(n1.received);
    expect(set).toMatchObject({
      kind: 'full',
      appliesTo: 0,
      resultsIn: 1,
      self: { nodeId: 'n1', underlay: '10.0.0.9' },
    });
    expect(set?.peers.map((peer) => peer.nodeId)).toEqual(['n2', 'n3']);
    expect(set?.networks.map((network) => network.id)).toEqual(['net']);
    expect(set?.tasks.map(({ taskId, active }) => [taskId, active])).toEqual([
      ['web', true],
      ['other', true],
    ]);
    expect(n1.sets()[0]?.tasks).toMatchObject([{ id: 'web', attachments }]);
    expect(networkSets(n3.received)).toMatchObject([{ networks: [], tasks: [], services: [] }]);
  });

  test('has the keys of encrypted networks while it is on one, and every new one', async () => {
    const cluster = await twoTasks();
    const use = (...numbers: readonly number[]) =>
      cluster.change((tx) => {
        const keys = numbers.map((number) => ({ number, secret: 'ab'.repeat(32) }));
        const before = tx.cluster();
        if (before !== undefined) tx.update('cluster', { ...before, networkKeys: { keys, changedAt: 0 } });
      });
    await use(1);
    await cluster.change((tx) => {
      const net = tx.get('network', 'net');
      if (net !== undefined) tx.update('network', { ...net, spec: { ...net.spec, Options: { encrypted: '' } } });
    });
    const [n1, , n3] = await connected(cluster);
    await use(1, 2);
    await use(2, 1);
    await cluster.clock.runUntilIdle();
    const keysOf = (session: RawSession) =>
      networkSets(session.received).flatMap(({ networks }) =>
        networks.map(({ keys }) => keys?.map(({ number }) => number)),
      );
    expect(keysOf(n1)).toEqual([[1], [1, 2], [2, 1]]);
    expect(JSON.stringify(n3.received)).not.toContain('abab');
  });

  test('is announced to all others in one small message each', async () => {
    const cluster = await twoTasks();
    const [n1] = await connected(cluster);
    await cluster.change((tx) => tx.create('node', { ...nodeDraft('n4'), status: ready, network: nodeNetwork(4) }));
    await cluster.clock.runUntilIdle();
    expect(networkSets(n1.received).slice(1)).toEqual([
      {
        kind: 'incremental',
        appliesTo: 1,
        resultsIn: 2,
        peers: [{ nodeId: 'n4', underlay: '10.0.0.9', ...nodeNetwork(4) }],
        removedPeers: [],
        networks: [],
        removedNetworks: [],
        tasks: [],
        removedTasks: [],
        services: [],
        removedServices: [],
      },
    ]);
  });
});

describe('an address on the gateway subnet', () => {
  const reported = (gateway: string) => ({
    state: TaskState.running,
    timestamp: 1,
    message: 'started',
    err: '',
    container: { containerId: 'c', pid: 7, exitCode: 0, gateway },
  });

  test('is announced to the others once its node has reported it', async () => {
    const cluster = await twoTasks();
    const [n1, n2] = await connected(cluster);
    n1.left.send({ kind: 'status', reports: [{ taskId: 'web', status: reported('172.28.1.9') }] });
    await cluster.clock.advance(10);
    expect(networkSets(n2.received).at(-1)?.tasks).toMatchObject([{ taskId: 'web', gateway: '172.28.1.9' }]);
  });

  test('is not believed when it is another node’s', async () => {
    const cluster = await twoTasks();
    const [n1, n2] = await connected(cluster);
    n1.left.send({ kind: 'status', reports: [{ taskId: 'web', status: reported('172.28.2.9') }] });
    await cluster.clock.advance(10);
    expect(cluster.store.view.get('task', 'web')?.status.container?.gateway).toBe('172.28.2.9');
    expect(networkSets(n2.received)).toHaveLength(1);
  });
});

describe('a task that is to stop', () => {
  test('is stopped when every node has removed it from its backends, and the drain time has passed', async () => {
    const cluster = await twoTasks();
    const [n1, n2] = await connected(cluster);
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    for (const session of [n1, n2])
      expect(networkSets(session.received).at(-1)?.tasks).toMatchObject([{ taskId: 'web', active: false }]);
    acknowledge(n1);
    await cluster.clock.advance(900);
    acknowledge(n2);
    await cluster.clock.advance(990);
    expect(sentState(n1)).toBe(TaskState.running);
    await cluster.clock.advance(20);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test('waits ten seconds at most for a node that does not acknowledge', async () => {
    const cluster = await twoTasks();
    const sessions = await connected(cluster);
    const [n1] = sessions;
    await stop(cluster, 'web', TaskState.remove);
    await cluster.clock.runUntilIdle();
    acknowledge(n1);
    await pass(cluster, 10, sessions);
    expect(sentState(n1)).toBe(TaskState.running);
    await pass(cluster, 2, sessions);
    expect(sentState(n1)).toBe(TaskState.remove);
  });

  test('does not wait for a node that is lost meanwhile, nor for one that never had it', async () => {
    const cluster = await twoTasks();
    const [n1, n2] = await connected(cluster);
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    acknowledge(n1);
    n2.cut();
    await cluster.clock.advance(1_010);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test('waits for a node that returns meanwhile until it has the new records', async () => {
    const cluster = await twoTasks();
    const [n1, n2] = await connected(cluster);
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    n2.cut();
    const again = rawSession(cluster, 'n2');
    await again.hello();
    acknowledge(n1);
    await cluster.clock.advance(500);
    acknowledge(again);
    await cluster.clock.advance(990);
    expect(sentState(n1)).toBe(TaskState.running);
    await cluster.clock.advance(20);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test('waits for a node that has a session when its earlier "down" is committed', async () => {
    const cluster = await twoTasks();
    const [n1] = await connected(cluster);
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    acknowledge(n1);
    await cluster.change((tx) => tx.update('node', { ...tx.get('node', 'n2'), status: { ...ready, state: 'down' } }));
    await cluster.clock.advance(1_500);
    expect(sentState(n1)).toBe(TaskState.running);
  });

  test('is held although its node, which has a session, is still down in the store', async () => {
    const cluster = await twoTasks();
    const sessions = await connected(cluster);
    await cluster.change((tx) => {
      tx.create('task', running('second', 'n2'));
      tx.update('node', { ...tx.get('node', 'n1'), status: { ...ready, state: 'down' } });
    });
    await pass(cluster, 12, sessions);
    await stop(cluster);
    await cluster.clock.advance(500);
    expect(sentState(sessions[0])).toBe(TaskState.running);
  });

  test('is held if its node returns in the same commit, until each node has its first records', async () => {
    const cluster = await twoTasks({ serviceLabels: { 'tscluster.drain-delay': '0s' } });
    const setState = (tx, state) => tx.update('node', { ...tx.get('node', 'n1'), status: { ...ready, state } });
    const [n1, n2, n3] = await connected(cluster);
    await cluster.change((tx) => {
      tx.create('task', running('second', 'n2'));
      setState(tx, 'down');
    });
    await pass(cluster, 12, [n1, n2, n3]);
    n2.cut();
    const again = rawSession(cluster, 'n2');
    await again.hello();
    await cluster.change((tx) => {
      setState(tx, 'ready');
      tx.update('task', { ...tx.get('task', 'web'), desired: TaskState.shutdown });
    });
    await cluster.clock.advance(500);
    expect(sentState(n1)).toBe(TaskState.running);
    for (const session of [n1, again, n3]) acknowledge(session);
    await cluster.clock.advance(10);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test('is held if its node has returned amid a shutdown, until each node has its first records', async () => {
    const cluster = await twoTasks({ serviceLabels: { 'tscluster.drain-delay': '0s' } });
    const [n1, n2, n3] = await connected(cluster);
    await cluster.change((tx) => {
      tx.create('task', running('second', 'n2'));
      tx.update('node', { ...tx.get('node', 'n1'), status: { ...ready, state: 'down' } });
    });
    await pass(cluster, 12, [n1, n2, n3]);
    n2.cut();
    const again = rawSession(cluster, 'n2');
    await again.hello();
    await cluster.change((tx) => {
      const node = tx.get('node', 'n1');
      const description = { ...node.description, halting: true };
      tx.update('node', { ...node, description, status: { ...ready, state: 'disconnected' } });
    });
    await cluster.clock.advance(100);
    await stop(cluster);
    await cluster.clock.advance(500);
    expect(sentState(n1)).toBe(TaskState.running);
    for (const session of [n1, again, n3]) acknowledge(session);
    await cluster.clock.advance(10);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test('is held if that is decided while the leader pauses between two nodes', async () => {
    const cluster = await twoTasks();
    const [n1] = await connected(cluster);
    const each = vi.spyOn(Pace.prototype, 'each').mockImplementationOnce(async (nodeIds, visit) => {
      const round = [...nodeIds];
      await cluster.store.transact((tx) =>
        tx.update('task', { ...tx.get('task', 'web'), desired: TaskState.shutdown }),
      );
      for (const nodeId of round) visit(nodeId);
    });
    onTestFinished(() => each.mockRestore());
    await cluster.change((tx) => tx.create('task', taskDraft('second', 'n1')));
    await cluster.clock.advance(500);
    expect(cluster.store.view.get('task', 'web').desired).toBe(TaskState.shutdown);
    const sent = n1.sets().flatMap(({ tasks }) => tasks.map(({ id, desired }) => [id, desired]));
    expect(sent).toContainEqual(['second', TaskState.running]);
    expect(sent).not.toContainEqual(['web', TaskState.shutdown]);
  });

  test('waits for a node that returns during the drain, for the time that is left', async () => {
    const cluster = await twoTasks();
    const [n1, n2] = await connected(cluster);
    n2.cut();
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    acknowledge(n1);
    await cluster.clock.advance(500);
    const again = rawSession(cluster, 'n2');
    await again.hello();
    await cluster.clock.advance(600);
    expect(sentState(n1)).toBe(TaskState.running);
    acknowledge(again);
    await cluster.clock.advance(10);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test('whose node is away when the drain time has passed is held until those that return with it have new records', async () => {
    const cluster = await twoTasks();
    const [n1, n2, n3] = await connected(cluster);
    n2.cut();
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    for (const session of [n1, n3]) acknowledge(session);
    n1.cut();
    await cluster.clock.advance(1_200);
    const [again2, again1] = [rawSession(cluster, 'n2'), rawSession(cluster, 'n1')];
    await again2.hello();
    await again1.hello();
    acknowledge(again1);
    expect(sentState(again1)).toBe(TaskState.running);
    acknowledge(again2);
    await cluster.clock.advance(1_010);
    expect(sentState(again1)).toBe(TaskState.shutdown);
  });

  test('does not wait for a node that never came to a new leader and is down', async () => {
    const cluster = await twoTasks();
    await connected(cluster);
    await cluster.elect('m2:2377', { clean: true });
    const sessions = [rawSession(cluster, 'n1'), rawSession(cluster, 'n3')];
    for (const session of sessions) await session.hello();
    await pass(cluster, 7, sessions);
    expect(cluster.nodeState('n2')).toBe('down');
    const [n1] = sessions;
    if (n1 === undefined) throw new Error('n1');
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    for (const session of sessions) acknowledge(session);
    await cluster.clock.advance(1_010);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test('and whose node was down when that was decided waits for those who have not heard of it, either', async () => {
    const cluster = await twoTasks();
    await connected(cluster);
    await cluster.change((tx) => {
      const node = tx.get('node', 'n1');
      if (node !== undefined) tx.update('node', { ...node, status: { ...ready, state: 'down' } });
    });
    await cluster.elect('m2:2377', { clean: true });
    await stop(cluster);
    const [n1, n2, n3] = [rawSession(cluster, 'n1'), rawSession(cluster, 'n2'), rawSession(cluster, 'n3')];
    for (const session of [n2, n3, n1]) await session.hello();
    for (const session of [n1, n3]) acknowledge(session);
    await cluster.clock.advance(1_100);
    expect(sentState(n1)).toBe(TaskState.running);
    acknowledge(n2);
    await cluster.clock.advance(1_010);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test('waits for a node whose acknowledgement of an earlier change is still due', async () => {
    const cluster = await twoTasks();
    const [n1, n2] = await connected(cluster);
    await cluster.change((tx) => tx.remove('task', 'other')); // n2 has to forget the network, and web with it
    await cluster.clock.runUntilIdle();
    expect(networkSets(n2.received).at(-1)?.removedTasks).toContain('web');
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    acknowledge(n1);
    await cluster.clock.advance(1_500);
    expect(sentState(n1)).toBe(TaskState.running);
    acknowledge(n2);
    await cluster.clock.advance(1_010);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test.each([
    ['0s', 0],
    ['3s', 3_000],
  ])('has the drain time of its service’s label, %s', async (label, drainMs) => {
    const cluster = await twoTasks({ serviceLabels: { 'tscluster.drain-delay': label } });
    const [n1, n2] = await connected(cluster);
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    for (const session of [n1, n2]) acknowledge(session);
    await cluster.clock.advance(Math.max(0, drainMs - 10));
    if (drainMs > 0) expect(sentState(n1)).toBe(TaskState.running);
    await cluster.clock.advance(20);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test.each<[string, Partial<Draft<'task'>>]>([
    ['was never active', { status: { state: TaskState.starting, timestamp: 1, message: '', err: '' } }],
    ['has neither a network nor a published port', { attachments: [] }],
  ])('is stopped at once when it %s', async (_, web) => {
    const cluster = await twoTasks(web);
    const [n1] = await connected(cluster);
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test('and is on no network, but has a port that every node answers, waits for every node', async () => {
    const cluster = await twoTasks({ attachments: [] });
    await cluster.change((tx) =>
      tx.create('service', {
        id: 'web',
        spec: {
          Name: 'web',
          Labels: {},
          TaskTemplate: { ContainerSpec: { Image: 'a' } },
          Mode: { Replicated: { Replicas: 1 } },
        },
        specVersion: 1,
        endpoint: { specVersion: 1, vips: [], ports: [{ TargetPort: 80, PublishedPort: 8080 }] },
      }),
    );
    const [n1, n2, n3] = await connected(cluster);
    expect(networkSets(n3.received)[0]).toMatchObject({ tasks: [{ taskId: 'web' }], services: [{ id: 'web' }] });
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    expect(networkSets(n3.received).at(-1)?.removedTasks).toEqual(['web']);
    for (const session of [n1, n2]) acknowledge(session);
    await cluster.clock.advance(1_500);
    expect(sentState(n1)).toBe(TaskState.running);
    acknowledge(n3);
    await cluster.clock.advance(1_010);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test('of a removed service waits again after a change of leader: nodes may route its port', async () => {
    const cluster = await twoTasks({ attachments: [] });
    await stop(cluster);
    await cluster.elect('m2:2377', { clean: true });
    const [n1, ...others] = await connected(cluster);
    expect(sentState(n1)).toBe(TaskState.running);
    for (const session of others) acknowledge(session);
    await cluster.clock.advance(1_010);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });

  test('and fails meanwhile, is held no longer', async () => {
    const cluster = await twoTasks();
    const [n1] = await connected(cluster);
    await stop(cluster, 'web', TaskState.remove);
    await cluster.clock.runUntilIdle();
    const status = { state: TaskState.failed, timestamp: 2, message: '', err: '' };
    await cluster.change((tx) => {
      const task = tx.get('task', 'web');
      if (task !== undefined) tx.update('task', { ...task, status });
    });
    await cluster.clock.runUntilIdle();
    expect(n1.sets().at(-1)?.removedTasks).toEqual(['web']);
  });

  test('goes on for its node when that opens a new session meanwhile', async () => {
    const cluster = await twoTasks();
    const [n1, n2] = await connected(cluster);
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    n1.cut();
    const again = rawSession(cluster, 'n1');
    await again.hello();
    expect(sentState(again)).toBe(TaskState.running);
    for (const session of [again, n2]) acknowledge(session);
    await cluster.clock.advance(1_010);
    expect(sentState(again)).toBe(TaskState.shutdown);
  });

  test('is held by a new leader once more, until the nodes that come have new records and the others are down', async () => {
    const cluster = await twoTasks();
    await connected(cluster);
    await stop(cluster);
    await cluster.elect('m2:2377', { clean: true });
    await cluster.clock.advance(3_000); // no agent comes for a while
    const again = rawSession(cluster, 'n1');
    await again.hello();
    acknowledge(again);
    expect(sentState(again)).toBe(TaskState.running);
    await pass(cluster, 3, [again]); // n2 and n3 never come
    expect(sentState(again)).toBe(TaskState.running);
    await pass(cluster, 2, [again]); // they are down
    expect(sentState(again)).toBe(TaskState.shutdown);
    again.cut();
    const later = rawSession(cluster, 'n1');
    await later.hello();
    expect(sentState(later)).toBe(TaskState.shutdown);
  });

  test.each([
    { claimant: 'n2', agoMs: 10_000, sent: 'shutdown' },
    { claimant: 'n2', agoMs: 0, sent: 'running' },
    { claimant: 'n1', agoMs: 10_000, sent: 'running' },
  ] as const)('since $agoMs ms is sent as $sent to a returning n1 if $claimant has its volume', async (given) => {
    const cluster = await twoTasks({
      spec: { ContainerSpec: { Image: 'nginx:1', Mounts: [{ Type: 'volume', Source: 'data', Target: '/data' }] } },
    });
    await cluster.change((tx) => {
      const stamp = { lineage: 'main', generation: 1 };
      const claim = { volume: 'data', state: 'bound', slots: ['web.1'], stamp: { ...stamp, generation: 2 } } as const;
      for (const node of [...tx.list('node')]) {
        const claims = node.id === given.claimant ? [claim] : [];
        tx.update('node', { ...node, claims, volumes: node.id === 'n1' ? [{ name: 'data', stamp }] : [] });
      }
      const task = tx.get('task', 'web');
      if (task) tx.update('task', { ...task, desired: TaskState.shutdown, stopAskedAt: tx.now - given.agoMs });
    });
    await cluster.elect('m2:2377', { clean: true });
    const n1 = rawSession(cluster, 'n1');
    await n1.hello();
    expect(sentState(n1)).toBe(TaskState[given.sent]);
  });
});

describe('acknowledgements', () => {
  test('of versions that this session was never sent count for nothing', async () => {
    const cluster = await twoTasks();
    const [n1, n2] = await connected(cluster);
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    acknowledge(n1);
    n2.left.send({ kind: 'networkAck', version: 99, problems: [] });
    await cluster.clock.advance(1_500);
    expect(sentState(n1)).toBe(TaskState.running);
  });

  test('of a version that still has the task in its backends count for nothing', async () => {
    const cluster = await twoTasks();
    const [n1, n2] = await connected(cluster);
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    acknowledge(n1);
    n2.left.send({ kind: 'networkAck', version: 1, problems: [] });
    await cluster.clock.advance(1_500);
    expect(sentState(n1)).toBe(TaskState.running);
  });

  test('bring problems also from a node that has applied nothing in its session', async () => {
    const cluster = await twoTasks();
    const [n1] = await connected(cluster);
    const problems = [{ message: 'manager n1 waits for its disk' }];
    n1.left.send({ kind: 'networkAck', version: Number.MAX_SAFE_INTEGER, problems });
    await cluster.clock.advance(10);
    expect(cluster.store.view.get('node', 'n1')?.networkProblems).toEqual(problems);
  });

  test("bring a node's tunnel key to the others, unless it is already another node's", async () => {
    const cluster = await twoTasks();
    const [n1, n2] = await connected(cluster);
    const tunnel = { step: 'listen', turn: 1, key: Buffer.alloc(32, 1).toString('base64') } as const;
    for (const session of [n1, n2]) {
      session.left.send({ kind: 'networkAck', version: 1, problems: [], tunnel });
      await cluster.clock.advance(500);
    }
    expect(JSON.stringify(networkSets(n2.received))).toContain(tunnel.key);
    expect(JSON.stringify(networkSets(n1.received))).not.toContain(tunnel.key);
    expect(cluster.store.view.get('node', 'n2')?.tunnel?.obstacle).toContain('the tunnel key of another node');
  });

  test('bring problems, which are stored once, bounded in pace and length, and cleared when they are gone', async () => {
    const cluster = await twoTasks();
    const [n1] = await connected(cluster);
    const problems = () => cluster.store.view.get('node', 'n1')?.networkProblems;
    const commits = cluster.commits;
    const report = async (...messages: string[]) => {
      acknowledge(
        n1,
        messages.map((message) => ({ serviceId: 'web', message })),
      );
      await cluster.clock.advance(10);
    };
    await report('x'.repeat(600));
    expect(problems()).toEqual([{ serviceId: 'web', message: 'x'.repeat(500) }]);
    await report('x'.repeat(600));
    for (let count = 0; count < 20; count++) await report(`port ${count}`);
    expect(cluster.commits).toBe(commits + 1);
    await cluster.clock.advance(1_000);
    expect(problems()).toEqual([{ serviceId: 'web', message: 'port 19' }]);
    n1.left.send({ kind: 'beat' });
    await cluster.clock.advance(1_000);
    await report();
    expect(cluster.store.view.get('node', 'n1')).not.toHaveProperty('networkProblems');
    expect(cluster.commits).toBe(commits + 3);
  });
});

describe('nodes with agents', () => {
  test('apply what the store implies, attach what they run, and say so', async () => {
    const cluster = await twoTasks();
    const hosts = [];
    for (const id of nodeIds) {
      const host = await cluster.addHost(id, { known: true });
      await host.start();
      hosts.push(host);
    }
    await cluster.change((tx) => {
      for (const id of ['a', 'b'])
        tx.create(
          'task',
          taskDraft(id, 'n3', { attachments: [{ networkId: 'net', addresses: [`10.0.0.${id === 'a' ? 8 : 9}/24`] }] }),
        );
    });
    await cluster.clock.until(() => ['a', 'b'].every((id) => cluster.taskState(id) === TaskState.running));
    await cluster.clock.advance(50);
    const gateways = ['a', 'b'].map((id) => cluster.store.view.get('task', id)?.status.container?.gateway);
    expect(gateways).toEqual(['172.28.3.2', '172.28.3.3']);
    for (const { nodeId, executor } of hosts) {
      const state = executor.networks?.state;
      expect(state && difference(impliedState(cluster.store.view, nodeId), state)).toBeUndefined();
    }
    hosts[1]?.executor.networks?.setProblems([{ message: 'port 80 is taken' }]);
    await cluster.clock.advance(20);
    expect(cluster.store.view.get('node', 'n2')?.networkProblems).toEqual([{ message: 'port 80 is taken' }]);
  });
});

describe('routes', () => {
  const setRole = (cluster: TestCluster, id: string, role: 'manager' | 'worker') =>
    cluster.change((tx) => tx.update('node', { ...tx.get('node', id), role }));
  const issued = (keyPem: string) => ({ chainPem: 'C'.repeat(12_000), keyPem, issuer: '', notBefore: 0, notAfter: 1 });

  /** n3 is the proxy node. */
  async function routed(count: number) {
    const cluster = await twoTasks({ attachments: [] });
    const hosts = Array.from({ length: count }, (_, at) => `h${at}.test`);
    await setRole(cluster, 'n3', 'manager');
    await cluster.change((tx) => {
      const Labels = { 'tscluster.routes': hosts.map((host) => `${host}:80,tls=internal,auth=staff`).join(' ') };
      const spec = { Name: 'web', Labels, TaskTemplate: { ContainerSpec: { Image: 'a' } }, Mode: { Global: {} } };
      tx.create('service', { id: 'web', spec, specVersion: 1 });
      tx.create('secret', { id: 'staff', spec: { Name: 'staff', Labels: {}, Data: btoa('me:pw') } });
    });
    for (const host of hosts)
      await cluster.change((tx) => tx.create('certificate', { id: `internal:${host}`, host, issued: issued('KEY') }));
    return { cluster, sessions: await connected(cluster) };
  }

  function sitesOf({ received }: RawSession) {
    const inbox = new NetworkInbox();
    for (const set of networkSets(received)) expect(inbox.add(set)).not.toBe('gap');
    return inbox.state()?.sites;
  }

  test('keys and passwords go to a node only while it is a proxy, in parts of bounded size', async () => {
    const { cluster, sessions } = await routed(100);
    const [n1, n2, n3] = sessions;
    expect(sitesOf(n3)?.get('h99.test')).toMatchObject({
      pem: expect.stringMatching(/\nKEY$/),
      routes: [{ credentials: btoa('me:pw') }],
    });
    await setRole(cluster, 'n3', 'worker');
    await setRole(cluster, 'n2', 'manager');
    await cluster.clock.advance(100);
    expect(sessions.map((session) => sitesOf(session)?.size)).toEqual([undefined, 100, undefined]);
    for (const set of networkSets([...n2.received, ...n3.received]))
      expect(JSON.stringify(set).length).toBeLessThan(600_000);
    expect(JSON.stringify(n1.received)).not.toMatch(new RegExp(`KEY|${btoa('me:pw')}`));
    expect(networkSets(n1.received)[0]?.services).toMatchObject([{ routedPorts: [80] }]);
  });

  test('a route whose password is gone stays closed, and only proxies hear of it', async () => {
    const { cluster, sessions } = await routed(1);
    const before = sessions.map(({ received }) => networkSets(received).length);
    await cluster.change((tx) => tx.remove('secret', 'staff'));
    await cluster.clock.advance(100);
    expect(sitesOf(sessions[2])?.get('h0.test')?.routes[0]?.credentials).toBe('');
    expect(sessions.map(({ received }, at) => networkSets(received).length - before[at])).toEqual([0, 0, 1]);
  });

  test('a task stops only after the proxy has acknowledged', async () => {
    const { cluster, sessions } = await routed(1);
    const [n1, n2, n3] = sessions;
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    for (const session of [n1, n2]) acknowledge(session);
    await pass(cluster, 3, sessions);
    expect(sentState(n1)).toBe(TaskState.running);
    acknowledge(n3);
    await pass(cluster, 2, sessions);
    expect(sentState(n1)).toBe(TaskState.shutdown);
  });
});

describe('a stopping task with open requests', () => {
  /** n2 is the proxy. Of two replicas, `sibling` is the other one. */
  async function stopping(Replicas: number, serviceLabels = {}) {
    const cluster = await twoTasks({ serviceId: 'shop', serviceLabels });
    await cluster.change((tx) => {
      const spec = {
        Name: 'shop',
        Labels: {},
        Mode: { Replicated: { Replicas } },
        TaskTemplate: tx.get('task', 'web').spec,
      };
      tx.create('service', { id: 'shop', spec, specVersion: 1 });
      tx.update('node', { ...tx.get('node', 'n2'), role: 'manager' });
      if (Replicas === 2) tx.create('task', running('sibling', 'n2', { serviceId: 'shop', slot: 2 }));
    });
    const sessions = await connected(cluster);
    const [n1, n2] = sessions;
    const report = (session: RawSession, ...busyTasks: string[]) =>
      session.left.send({
        kind: 'networkAck',
        version: networkSets(session.received).at(-1).resultsIn,
        problems: [],
        busyTasks,
      });
    await stop(cluster);
    await cluster.clock.runUntilIdle();
    report(n1, 'web'); // no proxy, so it does not count
    report(n2, 'web');
    const runsAfter = async (seconds: number, alive: readonly RawSession[] = sessions) => {
      await pass(cluster, seconds, alive);
      await cluster.clock.advance(20);
      return sentState(n1) === TaskState.running;
    };
    return { cluster, sessions, runsAfter, finish: () => report(n2) };
  }

  test.each([0, 2])('runs until they are done, in a service of %i replicas', async (replicas) => {
    const { runsAfter, finish } = await stopping(replicas);
    expect(await runsAfter(20)).toBe(true);
    finish();
    expect(await runsAfter(0)).toBe(false);
  });

  test.each([
    [30, {}],
    [90, { 'tscluster.drain-timeout': '90s' }],
    [1, { 'tscluster.drain-timeout': '0s' }],
  ])('runs for at most %i s with %j', async (seconds, labels) => {
    const { runsAfter } = await stopping(2, labels);
    expect([await runsAfter(seconds - 1), await runsAfter(1)]).toEqual([true, false]);
  });

  test('does not wait while no other task serves', async () => {
    expect(await (await stopping(1)).runsAfter(1)).toBe(false);
    const { cluster, runsAfter } = await stopping(2);
    expect(await runsAfter(5)).toBe(true);
    await stop(cluster, 'sibling');
    expect(await runsAfter(0)).toBe(false);
  });

  test('does not wait for a proxy that is down', async () => {
    const { sessions, runsAfter } = await stopping(0);
    expect(await runsAfter(20, [sessions[0], sessions[2]])).toBe(false);
  });
});

test.for([0, 1])('a new leader reads many tasks in several turns, while %i of them go', async (gone) => {
  const cluster = await twoTasks();
  const { clock, store } = cluster;
  for (let at = 0; at < 500; at++) await cluster.change((tx) => tx.create('task', running(`more${at}`, 'n1')));
  const networks = new Networks({ view: store.view, clock, send() {}, writeReport() {}, released() {} });
  let turns = 0;
  const pace = new Pace(clock);
  pace.pause = async () => {
    if (turns++ === 0 && gone > 0) await cluster.change((tx) => tx.remove('task', 'web'));
  };
  await networks.load(pace);
  networks.start();
  expect(turns).toBeGreaterThan(1);
  const ids = networks.register('n2').flatMap(({ tasks }) => tasks.map(({ taskId }) => taskId));
  expect([ids.length, ids.includes('web')]).toEqual([502 - gone, gone === 0]);
});
