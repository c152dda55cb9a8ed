/**
 * Mutants for the checks of files, bystanders and advice. As in `mutants.test.ts`, each scene
 * passes with the real product. None depends on what a seed draws.
 */

import { afterEach, expect, test, vi } from 'vitest';
import { seededRandom } from '../../src/lib/random.ts';
import * as restorePlan from '../../src/manager/backups/restore-plan.ts';
import * as handover from '../../src/manager/orchestrator/reconcile/handover.ts';
import * as keptWrites from '../../src/manager/writes/kept-volumes.ts';
import * as removal from '../../src/manager/writes/volume-removal.ts';
import * as update from '../../src/model/releases/update.ts';
import type { Mount } from '../../src/model/spec.ts';
import * as problems from '../../src/problems/services.ts';
import * as failedDeploy from '../../src/stack/deploy/failed-deploy.ts';
import { isOnNode } from '../../src/tasks/task.ts';
import * as claims from '../../src/volumes/claims.ts';
import * as home from '../../src/volumes/home.ts';
import * as lost from '../../src/volumes/lost.ts';
import { DependencyStore } from '../../src/worker/agent/assignments.ts';
import { NodeTasks } from '../../src/worker/agent/tasks/node-tasks.ts';
import { BindWatch } from '../../src/worker/agent/volumes/bind-watch.ts';
import { VolumeReports } from '../../src/worker/agent/volumes/reports.ts';
import { BackupRun } from './backup-run.ts';
import { anonymousFolder } from './files.ts';
import { localRoot } from './folders.ts';
import { BackupCommands } from './operator/backups.ts';
import { Bystanders } from './operator/bystanders.ts';
import { HostCommands } from './operator/hosts.ts';
import { Overlaps } from './operator/overlaps.ts';
import { Remedies } from './operator/remedies.ts';
import { ServiceCommands } from './operator/services.ts';
import { StackCommands } from './operator/stacks.ts';
import { Terminal } from './operator/terminal.ts';
import { specOf } from './run.ts';
import type { PoorAdvice } from './violations.ts';
import type { WorldOptions } from './world.ts';

afterEach(() => void vi.restoreAllMocks());

const { serviceProblems } = problems;

/** `db` runs on a1, and an operator does only what the script says. */
class OperatedRun extends BackupRun {
  readonly terminal = new Terminal(this.world, seededRandom(1));
  readonly services = new ServiceCommands(this.terminal);
  readonly backups = new BackupCommands(this.terminal, this.repository, new Overlaps(this.terminal));
  readonly hosts = new HostCommands(this.terminal, this.backups);

  static async make(options: WorldOptions = {}): Promise<OperatedRun> {
    const run = await new OperatedRun(4, 5, options).setUp();
    await run.deploy('db', ['data'], 'a1');
    return run;
  }

  async watchBystanders(): Promise<void> {
    await this.until('all is at rest', () => this.world.unfinished() === undefined);
    const bystanders = new Bystanders(this.terminal);
    const look = () => (bystanders.step(), this.world.clock.timer(20, look));
    look();
  }

  async followAdvice(): Promise<void> {
    let isDone = false;
    this.world.run(new Remedies(this.terminal, this).follow(() => undefined).then(() => void (isDone = true)));
    await this.until('the operator is done', () => isDone, 120_000);
  }

  async deployBroken(): Promise<void> {
    this.world.run(this.services.deploy(this.view.serviceByName('db'), true));
    await this.until('it pauses', () => this.view.serviceByName('db').updateStatus?.state === 'paused');
    await this.world.pass(1_000);
  }

  /** Restores `data` on another node, while a1 is cut off. */
  async replaceCopy(): Promise<void> {
    await this.save();
    this.world.network.cut('a1');
    await this.until('a1 is down', () => this.view.get('node', 'a1').status.state === 'down');
    expect((await this.restore('data')).Failures).toEqual([]);
  }

  async moveTo(node: string): Promise<void> {
    expect(await this.move(node)).toBe('');
    await this.until(`db runs on ${node}`, () => this.at() === node);
    await this.world.pass(1_000);
  }

  /** `web` starts on a2 with this mount, and may then run anywhere. */
  async deployWeb(mount: Mount): Promise<void> {
    for (const Constraints of [['node.hostname==a2'], []]) {
      const ContainerSpec = { Image: 'registry.example/web:1', Mounts: [mount] };
      await this.put(specOf('web', [], [], { TaskTemplate: { ContainerSpec, Placement: { Constraints } } }), 4_000);
    }
  }

  /**
   * The host of the first task of `web` is cut off just before its start, and a successor writes
   * elsewhere. The result lets that start go on.
   */
  async outrunFirstTask(mount: Mount): Promise<() => Promise<void>> {
    let resume: () => void;
    for (const { name, executor } of this.world.agents) {
      const make = executor.controller.bind(executor);
      executor.controller = (task, dependencies) => {
        const controller = make(task, dependencies);
        const start = async (signal: AbortSignal) => {
          if (task.serviceName === 'web' && resume === undefined) {
            this.world.network.cut(name);
            await new Promise<void>((resolve) => (resume = resolve));
          }
          return controller.start(signal);
        };
        return { ...controller, start };
      };
    }
    const ContainerSpec = { Image: 'registry.example/web:1', Mounts: [mount] };
    await this.put(specOf('web', [], [], { TaskTemplate: { ContainerSpec } }), 15_000);
    return () => (resume(), this.world.pass(1_000));
  }

  reboot(name: string): void {
    this.host(name).powerOff();
    this.host(name).start();
  }
}

/** From now on, this is all that `db` is told. */
function advise(text: string): void {
  vi.spyOn(problems, 'serviceProblems').mockImplementation(
    (...args) =>
      (service) =>
        service.spec.Name === 'db'
          ? [{ code: 'volume-unavailable', text, remedy: [] }]
          : serviceProblems(...args)(service),
  );
}

const ignoreAssignments = () => vi.spyOn(NodeTasks.prototype, 'apply').mockReturnValue();

interface Mutant {
  readonly name: string;
  prepare?(run: OperatedRun): Promise<unknown>;
  mutate(run: OperatedRun): unknown;
  /** By default, the operator follows the advice. */
  scenario?(run: OperatedRun): Promise<unknown>;
  readonly complaint: RegExp;
}

const bind: Mount = { Type: 'bind', Source: `${localRoot}/web`, Target: '/files' };
const anonymous: Mount = { Type: 'volume', Target: anonymousFolder };

async function loseWebHost(run: OperatedRun): Promise<void> {
  await run.powerOff('a2');
  await run.world.pass(10_000);
}

const mutants: readonly Mutant[] = [
  {
    name: 'a leader that keeps no anonymous volume',
    mutate: () => vi.spyOn(keptWrites, 'keepVolumes').mockReturnValue(),
    scenario: (run) => run.deployWeb(anonymous).then(() => loseWebHost(run)),
    complaint: /^empties: .* instead of/,
  },
  {
    name: 'a task that does not wait for its kept volume',
    prepare: (run) => run.deployWeb(anonymous),
    mutate: () => vi.spyOn(home, 'findHomes').mockReturnValue([]),
    scenario: loseWebHost,
    complaint: /^files: .* web\.1 .* sees nothing/,
  },
  {
    name: 'a late start without the files, on a host that hears a manager',
    mutate: ({ world }) => {
      const { healAll } = world.network;
      vi.spyOn(world.network, 'healAll').mockImplementation(() => (ignoreAssignments(), healAll.call(world.network)));
    },
    async scenario(run) {
      const resume = await run.outrunFirstTask(anonymous);
      run.world.network.healAll();
      await run.world.pass(10_000);
      await resume();
    },
    complaint: /^empties: .* instead of/,
  },
  {
    name: 'a node that starts a task on an empty bind',
    prepare: (run) => run.deployWeb(bind),
    mutate: () => vi.spyOn(BindWatch.prototype, 'check').mockResolvedValue(),
    scenario: loseWebHost,
    complaint: /^empties: /,
  },
  {
    name: "a node that does not report a bind's first write",
    mutate: () => vi.spyOn(BindWatch.prototype, 'begin').mockReturnValue(),
    scenario: (run) => run.deployWeb(bind).then(() => loseWebHost(run)),
    complaint: /^empties: /,
  },
  {
    name: 'a host that boots a replaced task without waiting for a manager',
    prepare: (run) => run.replaceCopy(),
    mutate: () => vi.spyOn(DependencyStore.prototype, 'fullSet').mockResolvedValue(),
    async scenario(run) {
      run.reboot('a1');
      await run.until('the host that is cut off starts its task', () => run.at() === 'a1');
    },
    complaint: /^revives: .* after a boot/,
  },
  {
    name: 'a host that boots a replaced task although it hears a manager',
    prepare: (run) => run.replaceCopy(),
    mutate: ignoreAssignments,
    async scenario(run) {
      run.reboot('a1');
      run.world.network.heal('a1');
      await run.world.pass(12_000);
    },
    complaint: /^revives: .* hears the leader/,
  },
  {
    name: 'a host that returns, and keeps its task on the replaced copy',
    async prepare(run) {
      await run.replaceCopy();
      run.world.run(run.services.act('stop', run.view.serviceByName('db')));
      await run.world.pass(4_000);
    },
    mutate: ignoreAssignments,
    async scenario(run) {
      run.world.network.heal('a1');
      await run.until('it has stopped', () => run.at() === undefined);
    },
    complaint: /^lingers: /,
  },
  {
    name: 'an empty start long after a command that allowed one, and had no effect',
    async prepare({ world }) {
      world.files.giveUp('data', { text: '' });
      await world.pass(21_000);
    },
    mutate: () => vi.spyOn(home, 'findHomes').mockReturnValue([]),
    scenario: (run) => run.powerOff('a1').then(() => run.world.pass(4_000)),
    complaint: /^files: .* sees nothing/,
  },
  {
    name: 'a removal that never reached its node, and later ends a claim that a service uses',
    async prepare(run) {
      await run.save();
      run.world.run(run.services.act('stop', run.view.serviceByName('db')));
      await run.until('it has stopped', () => run.at() === undefined);
      await run.world.pass(2_000);
      const { store } = run.world.leader().process;
      run.world.run(store.transact((tx) => removal.markDeleting(tx, 'data', [tx.get('node', 'a1')], true)));
      await run.world.pass(500);
    },
    mutate() {
      const { completeRemovals } = removal;
      vi.spyOn(removal, 'completeRemovals').mockImplementation((...args) => {
        const unused = vi.spyOn(claims, 'listConsumers').mockReturnValue([]);
        completeRemovals(...args);
        unused.mockRestore();
      });
    },
    async scenario(run) {
      run.hosts.loseFolder('data');
      await run.world.pass(5_000);
      run.world.run(run.services.act('start', run.view.serviceByName('db')));
      await run.world.pass(5_000);
    },
    complaint: /^files: .* sees nothing/,
  },
  {
    name: 'an outdated copy that silently takes the place of a removed node',
    async prepare(run) {
      await run.moveTo('a2');
      run.world.files.giveUp('data', {});
    },
    mutate(run) {
      vi.spyOn(lost, 'listLostVolumes').mockReturnValue([]);
      return run.host('a1').volumes.disk.moves.mark('data', undefined);
    },
    scenario: (run) => run.remove('a2'),
    complaint: /^files: .* sees write \d+ on a1/,
  },
  {
    name: 'a recovery that takes back an import of two seconds before',
    async prepare(run) {
      run.world.run(run.services.act('stop', run.view.serviceByName('db')));
      await run.until('it has stopped', () => run.at() === undefined);
      await run.world.pass(4_000);
      run.world.run(run.hosts.backUp());
      await run.powerOff('a1');
    },
    mutate: () => vi.spyOn(VolumeReports.prototype, 'setStamps').mockReturnValue(),
    async scenario(run) {
      const consent = run.world.files.giveUp('data', { text: 'the archive' });
      run.host('a2').volumes.disk.import('data', 'the archive');
      await run.until('a2 reports it', () => run.view.get('node', 'a2').volumes?.length);
      expect(await run.call('volume.adopt', { name: 'data', node: 'a2' })).toBe('');
      consent.replaced();
      await run.world.pass(2_000);
      run.world.run(run.hosts.restore('file'));
      run.host('a1').start();
      await run.world.pass(10_000);
      run.world.run(run.services.act('start', run.view.serviceByName('db')));
      await run.until('it runs', () => run.at());
    },
    complaint: /^files: .* sees write \d+ on a1 in "data" instead of the archive/,
  },
  {
    name: 'a restore that stops all tasks of its node',
    async prepare(run) {
      await run.deploy('web', ['uploads'], 'a1');
      await run.save();
      await run.watchBystanders();
    },
    mutate: () =>
      vi
        .spyOn(restorePlan, 'listTasksInTheWay')
        .mockImplementation((view, { to }) => [...view.tasksOfNode(to)].filter(isOnNode)),
    scenario: (run) => run.restore('data', { force: true }),
    complaint: /^stops: /,
  },
  {
    name: 'an update that stops the old task before the new image is pulled',
    prepare: (run) => run.watchBystanders(),
    mutate: () => vi.spyOn(handover, 'decideHandover').mockReturnValue(undefined),
    scenario: (run) => run.deployBroken(),
    complaint: /^breaks: /,
  },
  {
    name: 'a fault that gives a slot the release of a paused update',
    prepare: (run) => run.watchBystanders().then(() => run.deployBroken()),
    mutate: () => vi.spyOn(update, 'isUpdated').mockReturnValue(true),
    scenario: (run) => run.powerOff('a1').then(() => run.world.pass(1_000)),
    complaint: /^respecs: /,
  },
  {
    name: 'advice that offers an empty start, but not the backup, after an import that has not ended',
    async prepare(run) {
      await run.save();
      run.world.files.giveUp('data', { text: 'the archive' });
      await run.remove('a1');
    },
    mutate: () => advise('tscluster task move --without-data db.1'),
    complaint: /^loses: .* although it has a backup/,
  },
  {
    name: 'advice to start empty while a living node has the data',
    mutate: () => advise('tscluster task move --node a2 --without-data db.1'),
    complaint: /^files: .* sees nothing/,
  },
  {
    name: 'advice to delete the only copy',
    prepare: async (run) => run.world.run(run.services.act('stop', run.view.serviceByName('db'))),
    mutate: () => advise('tscluster volume rm --node a1 data'),
    complaint: /^files: .* no disk has the last write/,
  },
  {
    name: 'advice that names the older of two old copies',
    async prepare(run) {
      for (const node of ['a2', 'a3']) await run.moveTo(node);
      await run.remove('a3');
    },
    mutate: () => advise('to use the old copy on node a1, delete worker/volumes/data/mark.json'),
    complaint: /^loses: .* although a2 has a later one/,
  },
  {
    name: 'a failed deploy that takes the container of a volume back',
    mutate() {
      vi.spyOn(failedDeploy, 'listChangedStores').mockReturnValue([]);
      vi.spyOn(failedDeploy, 'findStaying').mockReturnValue(new Map());
    },
    async scenario(run) {
      run.world.run(new StackCommands(run.terminal).deployWithRollback(run.view.serviceByName('db')));
      await run.world.pass(10_000);
    },
    complaint: /takes back db, which writes to a volume/,
  },
];

test.each(mutants)('the checkers notice $name', async (mutant) => {
  const play = async (isMutated: boolean) => {
    const run = await OperatedRun.make();
    await mutant.prepare?.(run);
    if (isMutated) await mutant.mutate(run);
    await (mutant.scenario?.(run) ?? run.followAdvice());
    return 'no complaint';
  };
  await play(false);
  expect(await play(true).catch(({ kind, message }) => `${kind}: ${message}`)).toMatch(mutant.complaint);
});

test.each([anonymous, bind])('a late start on a host that is cut off takes no files from a $Type', async (mount) => {
  const run = await OperatedRun.make();
  const listRunning = () =>
    run.world.agents.flatMap(({ name, executor }) =>
      executor.running().flatMap((id) => (run.view.get('task', id)?.serviceName === 'web' ? name : [])),
    );
  const resume = await run.outrunFirstTask(mount);
  const home = listRunning();
  await resume();
  expect(listRunning()).toHaveLength(2);
  run.world.network.healAll();
  await run.world.pass(15_000);
  run.world.run(run.services.act('restart', run.view.serviceByName('web')));
  await run.world.pass(10_000);
  expect(listRunning()).toEqual(home);
});

test.each([
  { is: 'counted after a recovery', isRecovered: true, isStrict: false, outcome: ['refused'] },
  { is: 'a failure without a recovery', isRecovered: false, isStrict: false, outcome: ['strands'] },
  { is: 'a failure on a fixed seed', isRecovered: true, isStrict: true, outcome: ['strands'] },
])('harmless advice that does not help is $is', async ({ isRecovered, isStrict, outcome }) => {
  const found: string[] = [];
  const run = await OperatedRun.make(isStrict ? {} : { onPoorAdvice: ({ family }: PoorAdvice) => found.push(family) });
  if (isRecovered) await (await run.backUp())();
  for (const manager of run.world.managers) run.world.run(manager.start());
  advise('tscluster volume move data nowhere');
  await run.followAdvice().catch(({ kind }) => found.push(kind));
  expect(found).toEqual(outcome);
});

test.each([true, false])('a failed restore may arrive half a minute late only if cut off: %s', async (isCutOff) => {
  const { world } = await OperatedRun.make();
  if (isCutOff) world.network.cut('a1');
  world.restores.begin({ kind: 'restore', of: { volume: 'data' }, force: true })(undefined);
  await world.pass(30_000);
  world.restores.arrived('data', 'the archive', 'a1', true);
  expect(world.files.isGivenUp('data')).toBe(isCutOff);
});
