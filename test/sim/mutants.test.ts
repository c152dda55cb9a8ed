/**
 * An invariant with exceptions may end up excusing everything. Each of those meets a product that
 * is broken in one place, and has to object. The same scenario passes with the real product.
 */
import { afterEach, expect, test, vi } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { Brake } from '../../src/manager/dispatcher/brake.ts';
import { Networks } from '../../src/manager/dispatcher/network/index.ts';
import * as fallback from '../../src/manager/orchestrator/reconcile/fallback.ts';
import * as replacement from '../../src/manager/orchestrator/reconcile/replacement.ts';
import * as slots from '../../src/manager/orchestrator/reconcile/slot.ts';
import * as templates from '../../src/manager/orchestrator/task.ts';
import * as dataPath from '../../src/model/networks/data-path-order.ts';
import * as update from '../../src/model/releases/update.ts';
import * as updateOrder from '../../src/model/releases/update-order.ts';
import { TaskState } from '../../src/model/task-state.ts';
import * as turns from '../../src/releases/next.ts';
import * as affinity from '../../src/scheduler/volumes/affinity.ts';
import * as proof from '../../src/tasks/ports/awaited-ports.ts';
import * as serving from '../../src/tasks/serving.ts';
import * as home from '../../src/volumes/home.ts';
import { ClaimGate } from '../../src/worker/agent/volumes/claim-gate.ts';
import { Programs } from './programs.ts';
import { Run, specOf } from './run.ts';
import { cutOff, overload } from './storms.ts';

afterEach(() => void vi.restoreAllMocks());

const { decideSlot } = slots;
const { findFallback } = fallback;
const { hasCarriedOut, lateNodes } = dataPath;
const { placeByVolumes } = affinity;
const { templateOf } = templates;
const Ports = [{ TargetPort: 80, PublishedPort: 7000, Protocol: 'tcp', PublishMode: 'ingress' }] as const;

const web = (version: number, Order: 'stop-first' | 'start-first' = 'stop-first') => ({
  Name: 'web',
  Labels: {},
  Mode: { Replicated: { Replicas: 5 } },
  TaskTemplate: { ContainerSpec: { Image: `registry.example/web:${version}` } },
  UpdateConfig: { Parallelism: 0, Order },
  EndpointSpec: { Ports },
});

/** It has a volume, so its task waits for a host that shuts down. */
function published(version: number) {
  const spec = specOf('db', ['data'], ['node.hostname==a1'], {
    EndpointSpec: { Ports: [{ ...Ports[0], PublishedPort: 7001 }] },
  });
  spec.TaskTemplate.ContainerSpec.Image = `registry.example/db:${version}`;
  return spec;
}

const workerStates = (run: Run) => run.world.agents.map(({ name }) => run.view.get('node', name)?.status.state);

const overlookStoppingTasks = () =>
  vi.spyOn(slots, 'decideSlot').mockImplementation((tasks, ...rest) => {
    const wanted = tasks.filter(({ desired }) => desired <= TaskState.running);
    return decideSlot(wanted, ...rest);
  });

async function restore(run: Run): Promise<void> {
  await (await run.backUp())();
  for (const manager of run.world.managers) run.world.run(manager.start());
  await run.world.pass(5_000);
}

function overlookClosedPorts(): void {
  vi.spyOn(proof, 'listPortsToAwait').mockReturnValue([]);
  vi.spyOn(serving, 'listOpenPorts').mockReturnValue([]);
}

const single = (image: string) => ({ ...site(image, 'start-first'), Mode: { Replicated: { Replicas: 1 } } });

const site = (image: string, Order: 'stop-first' | 'start-first') => ({
  ...web(1, Order),
  Labels: { 'tscluster.routes': 'a.test:80,tls=off', 'tscluster.update.progress-deadline': '20s' },
  TaskTemplate: { ContainerSpec: { Image: `registry.example/${image}` } },
});

/** Drains the node of an update's new task while the stand-in of the old one waits to start. */
async function drainOnTrial(run: Run): Promise<void> {
  const shop = (image: string) => {
    const spec = single(image);
    const TaskTemplate = { ...spec.TaskTemplate, RestartPolicy: { Condition: 'any', Delay: 20e9 } } as const;
    const UpdateConfig = { ...spec.UpdateConfig, Monitor: 30e9 };
    return { ...spec, Name: 'shop', TaskTemplate, UpdateConfig, EndpointSpec: {} };
  };
  const listTasks = () => [...run.view.tasksOfService(run.view.serviceByName('shop').id)];
  await run.put(shop('shop:1'));
  await run.put(shop('deaf:2'), 3_000);
  const [old, fresh] = listTasks();
  run.host(old.nodeId).executor.exit(old.id, 1);
  await run.until('it has a stand-in', () => listTasks().some(({ isStandIn }) => isStandIn), 5_000);
  await run.set(fresh.nodeId, 'drain');
  await run.until('the new task has left', () => !run.host(fresh.nodeId).executor.isRunning(fresh.id), 20_000);
}

/** Deploys `db` with an image that its node is still trying to pull. */
async function pullInVain(run: Run): Promise<void> {
  run.host('a1').executor.failImage('registry.example/db:9', new ClusterError('not_found', 'No such image'));
  run.world.slowContainers = true;
  await run.put(published(9), 0);
  run.world.slowContainers = false;
}

async function crashInPull(run: Run): Promise<void> {
  await pullInVain(run);
  const { executor } = run.host('a1');
  for (const id of executor.running()) executor.exit(id, 1);
  await run.until('it pauses', () => run.view.serviceByName('db').updateStatus.state === 'paused');
  await run.world.pass(15_000);
}

/** Gives `web` a release that waits for a migration which no node can take, and then a further replica. */
async function scaleBehindMigration(run: Run): Promise<void> {
  await run.put(specOf('migrate', [], ['node.hostname==none'], { Mode: { ReplicatedJob: {} } }), 500);
  await run.put({ ...web(2), Labels: { 'tscluster.depends-on': 'migrate=service_completed_successfully' } }, 500);
  await run.put({ ...web(1), Mode: { Replicated: { Replicas: 6 } } }, 2_000);
}

interface Mutant {
  readonly name: string;
  /** What happens while the product is still whole. */
  prepare?(run: Run): Promise<void>;
  mutate(): unknown;
  scenario(run: Run): Promise<void>;
  readonly complaint: RegExp;
}

const mutants: readonly Mutant[] = [
  ...(['stop-first', 'start-first'] as const).map((order) => ({
    name: `a ${order} update that waits for no port`,
    prepare: (run: Run) => run.put(site('web:1', order)),
    mutate: overlookClosedPorts,
    scenario: (run: Run) => run.put(site('deaf', order), 15_000),
    complaint:
      order === 'stop-first' ? /completes, but has never accepted/ : /stopped for a release that has never accepted/,
  })),
  {
    name: 'a write that is made before its migration has completed',
    mutate: () => vi.spyOn(turns, 'findNextWait').mockReturnValue(undefined),
    scenario: scaleBehindMigration,
    complaint: /web gets registry.example\/web:2 before migrate has completed/,
  },
  {
    name: 'a new replica with the code that waits',
    mutate: () =>
      vi
        .spyOn(templates, 'templateOf')
        .mockImplementation((one) => templateOf({ ...one, spec: one.next?.spec ?? one.spec })),
    scenario: scaleBehindMigration,
    complaint: /web gets a task with registry.example\/web:2, which is not written/,
  },
  {
    name: 'a drain that waits for no port',
    prepare: (run) => run.put(single('late'), 15_000),
    mutate: overlookClosedPorts,
    async scenario(run) {
      const tasks = [...run.view.tasksOfService(run.view.serviceByName('web').id)];
      const { nodeId } = tasks.find(({ desired }) => desired === TaskState.running);
      await run.set(nodeId, 'drain');
      await run.world.pass(8_000);
    },
    complaint: /no other task of web serves/,
  },
  {
    name: 'a rollback that stops first unasked',
    prepare: (run) => run.put(single('web:2'), 10_000).then(() => run.put(single('web:3'), 10_000)),
    mutate: () => vi.spyOn(updateOrder, 'inheritsStartFirst').mockReturnValue(false),
    async scenario(run) {
      const { id, meta, spec } = run.view.serviceByName('web');
      await run.call('service.update', { id, version: meta.version, spec, rollback: true });
      await run.world.pass(4_000);
    },
    complaint: /no other task of web serves/,
  },
  {
    name: 'a paused update that keeps a task with a closed port beside the old one',
    prepare: (run) => run.put(site('web:1', 'start-first')),
    mutate: () => vi.spyOn(update, 'isPaused').mockReturnValue(false),
    scenario: (run) => run.put(site('deaf', 'start-first'), 40_000),
    complaint: /runs more than once/,
  },
  {
    name: 'an update that trusts a task on a lost node',
    prepare: (run) => run.put(published(1)),
    mutate: () => vi.spyOn(proof, 'workedSince').mockImplementation(({ meta }) => meta.createdAt),
    async scenario(run) {
      await pullInVain(run);
      run.world.network.cut('a1');
      await run.world.pass(10_000);
    },
    complaint: /completes, but has never run/,
  },
  {
    name: 'a slot that never returns to its old release',
    prepare: (run) => run.put(published(1)),
    mutate: () => vi.spyOn(fallback, 'findFallback').mockReturnValue(undefined),
    scenario: crashInPull,
    complaint: /stays down on a release that has never started/,
  },
  {
    name: 'a slot that returns to a release before its last one',
    prepare: (run) => run.put(published(1)).then(() => run.put(published(2), 12_000)),
    mutate: () =>
      vi.spyOn(fallback, 'findFallback').mockImplementation((kept, context) => findFallback(kept, context) && kept[0]),
    scenario: crashInPull,
    complaint: /although newer code has run/,
  },
  {
    name: 'a brake that catches no node',
    mutate: () => vi.spyOn(Brake.prototype, 'catches').mockReturnValue(false),
    async scenario(run) {
      for (const name of ['a1', 'a2']) {
        run.host(name).powerOff();
        await run.world.pass(10_000);
      }
    },
    complaint: /a2 follows a1 down without the brake/,
  },
  {
    name: 'an orchestrator that ignores the brake',
    mutate: () =>
      vi
        .spyOn(slots, 'decideSlot')
        .mockImplementation((tasks, context, intent) => decideSlot(tasks, { ...context, turn: 'brake' }, intent)),
    async scenario({ world }) {
      cutOff(world, world.agents.slice(0, 3));
      await world.pass(10_000);
    },
    complaint: /passes the brake/,
  },
  {
    name: 'a leader that spares a busy node for ever',
    mutate: () => vi.spyOn(Brake.prototype, 'spares').mockImplementation((nodeId) => nodeId !== 'a1'),
    async scenario(run) {
      overload(run.world, run.host('a1'));
      await run.world.pass(35_000);
    },
    complaint: /is away for 24000 ms and still ready/,
  },
  {
    name: 'a leader that spares no busy node',
    mutate: () => vi.spyOn(Brake.prototype, 'spares').mockReturnValue(false),
    async scenario(run) {
      overload(run.world, run.host('a1'));
      await run.world.pass(10_000);
    },
    complaint: /goes down while it starts/,
  },
  {
    name: 'a restored leader that waits for a node for ever',
    mutate: () => vi.spyOn(Brake.prototype, 'spares').mockReturnValue(true),
    async scenario(run) {
      run.host('a1').powerOff();
      await restore(run);
      await run.world.pass(45_000);
    },
    complaint: /a1 is away/,
  },
  {
    name: 'a restored leader that stops tasks at once',
    mutate: () => vi.spyOn(Networks.prototype, 'delaysStop').mockReturnValue(false),
    scenario: (run) => restore(run).then(() => run.put(web(2))),
    complaint: /leads clients to it/,
  },
  {
    name: 'a drain that stops a task before its successor runs',
    mutate: () => vi.spyOn(replacement, 'moveOrder').mockReturnValue('stop-first'),
    async scenario(run) {
      await run.set('a1', 'drain');
      await run.world.pass(10_000);
    },
    complaint: /leaves a1 before its successor runs/,
  },
  {
    name: 'a drain that stops the only task that listens, because its port counts as closed',
    mutate: () => vi.spyOn(Programs.prototype, 'listSilent').mockReturnValue([]),
    scenario: drainOnTrial,
    complaint: /leaves a\d before its successor runs/,
  },
  {
    name: 'a stop that does not wait for the routes of other nodes',
    mutate: () => vi.spyOn(Networks.prototype, 'delaysStop').mockReturnValue(false),
    scenario: (run) => run.put(web(2)),
    complaint: /leads clients to it/,
  },
  {
    name: 'an update that does not wait for the old task to end',
    mutate: overlookStoppingTasks,
    scenario: (run) => run.put(web(2)),
    complaint: /before it in its slot/,
  },
  {
    name: 'an update that does not wait for an old task whose node was down',
    async prepare(run) {
      await run.put({ ...web(1), Labels: { 'tscluster.failover-delay': '1h' } });
      for (const host of run.world.agents) host.crash();
      await run.until('all are down', () => workerStates(run).every((state) => state === 'down'));
      for (const host of run.world.agents) host.start();
      await run.until('all are back', () => workerStates(run).every((state) => state === 'ready'));
      await run.world.pass(2_000);
    },
    mutate: overlookStoppingTasks,
    scenario: (run) => run.put(web(2)),
    complaint: /before it in its slot/,
  },
  {
    name: 'a stop that does not wait for the routes to a task that was halted, and runs again',
    async prepare(run) {
      await run.put(published(1));
      const host = run.host('a1');
      run.world.run(host.shutDown());
      await run.until('it is off', () => !host.alive);
      host.start();
      await run.until('it runs', () => run.at());
      await run.world.pass(12_000);
    },
    mutate: () => vi.spyOn(Networks.prototype, 'delaysStop').mockReturnValue(false),
    scenario: (run) => run.put(published(2)),
    complaint: /leads clients to it/,
  },
  {
    name: 'a stop that does not wait for the routes to a task that was unhealthy, and serves again',
    async prepare(run) {
      await run.put(published(1));
      const host = run.host('a1');
      const [{ id }] = run.view.tasksOfService(run.view.serviceByName('db').id);
      host.executor.trap(id, () => {});
      host.executor.failCheck(id);
      await run.until('it is unhealthy', () => run.view.get('task', id).status.unhealthy);
      host.powerOff();
      host.start();
      await run.until('it serves', () => serving.isServing(run.view.get('task', id)));
      await run.world.pass(12_000);
    },
    mutate: () => vi.spyOn(Networks.prototype, 'delaysStop').mockReturnValue(false),
    scenario: (run) => run.put(published(2)),
    complaint: /leads clients to it/,
  },
  {
    name: 'a start-first update whose old task never gets its stop',
    mutate: () => vi.spyOn(Networks.prototype, 'delaysStop').mockReturnValue(true),
    scenario: (run) => run.put(web(2, 'start-first'), 20_000),
    complaint: /runs more than once/,
  },
  {
    name: 'an old task that never gets its stop, after a restore that a host has not survived',
    async prepare(run) {
      const putBack = await run.backUp();
      run.world.scrap(run.host('a5'));
      await putBack();
      for (const manager of run.world.managers) run.world.run(manager.start());
      await run.world.pass(5_000);
    },
    mutate: () => vi.spyOn(Networks.prototype, 'delaysStop').mockReturnValue(true),
    scenario: (run) => run.put(web(2, 'start-first'), 60_000),
    complaint: /runs more than once/,
  },
  {
    name: 'a scheduler that forgets where a volume is',
    mutate: () => vi.spyOn(home, 'findHomes').mockReturnValue([]),
    async scenario(run) {
      await run.put(specOf('db'));
      run.host(run.at() ?? '').powerOff();
      await run.world.pass(10_000);
    },
    complaint: /db\.1 .* sees nothing in "data"/,
  },
  {
    name: 'a renamed service that waits for no writer',
    mutate() {
      vi.spyOn(affinity, 'placeByVolumes').mockImplementation((tasks, { isFinal: _, ...context }) =>
        placeByVolumes(tasks, context),
      );
      vi.spyOn(ClaimGate.prototype, 'pass').mockResolvedValue();
    },
    async scenario(run) {
      const EndpointSpec = { Ports: [{ ...Ports[0], PublishedPort: 7001 }] };
      await run.put(specOf('db', ['data'], [], { Labels: { 'tscluster.drain-delay': '5s' }, EndpointSpec }));
      await run.call('service.remove', { id: run.view.serviceByName('db')?.id ?? '' });
      run.world.files.dismiss('db');
      await run.put(specOf('postgres'), 10_000);
    },
    complaint: /postgres\.1 .* starts beside the departing writer db\.1/,
  },
  {
    name: 'a change of the data path that waits for no node',
    mutate: () => vi.spyOn(dataPath, 'lateNodes').mockReturnValue([]),
    async scenario(run) {
      run.host('a2').crash();
      await run.call('cluster.dataPath', { mode: 'encrypted' });
      await run.world.pass(2_000);
    },
    complaint: /a\d sends (by tunnel|in clear), which a\d drops/,
  },
  {
    name: 'a change of the data path that waits for no node, after a restore had left them all behind',
    async prepare(run) {
      const change = (mode) => run.call('cluster.dataPath', { mode }).then(() => run.world.pass(5_000));
      await change('encrypted');
      const putBack = await run.backUp();
      await change('plain');
      await putBack();
      for (const manager of run.world.managers) run.world.run(manager.start());
      await run.world.pass(15_000);
    },
    mutate: () => vi.spyOn(dataPath, 'lateNodes').mockReturnValue([]),
    async scenario(run) {
      run.host('a2').crash();
      await run.call('cluster.dataPath', { mode: 'plain' });
      await run.world.pass(2_000);
    },
    complaint: /a\d sends (by tunnel|in clear), which a\d drops/,
  },
  {
    name: 'a trial that ignores lost test packets',
    mutate: () =>
      vi
        .spyOn(dataPath, 'lateNodes')
        .mockImplementation((view, order) => lateNodes(view, order).filter((node) => !hasCarriedOut(node, order))),
    async scenario(run) {
      run.world.dataPaths.closed.add(1);
      await run.call('cluster.dataPath', { mode: 'encrypted' });
      await run.world.pass(5_000);
    },
    complaint: /traffic moves in turn 2, although test packets were lost/,
  },
];

test.each(mutants)('the checkers notice $name', async (mutant) => {
  const play = async (change: () => unknown) => {
    const run = new Run(4);
    await run.world.setUp();
    await run.put(web(1), 12_000);
    await mutant.prepare?.(run);
    change();
    await mutant.scenario(run);
  };
  await play(() => {});
  await expect(play(() => mutant.mutate())).rejects.toThrow(mutant.complaint);
});

test.each([
  ['evidence beside a removed task', { workedVersion: 99 }, true, false],
  ['evidence alone', { workedVersion: 99 }, false, true],
  ['another change beside a removed task', { startVersion: 99 }, true, true],
])('whether %s keeps the cluster from resting', async (_, change, removesTask, isWork) => {
  const run = new Run(4);
  await run.world.setUp();
  for (const version of [1, 2]) await run.put(web(version), 12_000);
  const { checkers } = run.world;
  const { store } = run.world.leader().process;
  const before = checkers.newestWork;
  const written = store.transact((tx) => {
    const service = tx.serviceByName('web');
    tx.update('service', { ...service, ...change });
    const ended = [...tx.tasksOfService(service.id)].find(({ desired }) => desired > TaskState.running);
    if (removesTask) tx.remove('task', ended.id);
  });
  run.world.run(written);
  await run.world.pass(500);
  expect(checkers.newestWork > before).toBe(isWork);
});
