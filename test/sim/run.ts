/** A scripted run in which volumes can move. */
import { buffer } from 'node:stream/consumers';
import { expect } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import type { ControlMethod, ControlRequest } from '../../src/model/messages/control.ts';
import type { Availability, ServiceSpec } from '../../src/model/spec.ts';
import type { MovePhase } from '../../src/model/volumes/move.ts';
import { dataNotes } from '../../src/problems/testing/data-notes.ts';
import { optionsOf } from './seeds.ts';
import { World } from './world.ts';

export function specOf(Name: string, volumes = ['data'], Constraints: string[] = [], more: Partial<ServiceSpec> = {}) {
  const Mounts = volumes.map((Source, at) => ({ Type: 'volume' as const, Source, Target: `/${at}` }));
  const TaskTemplate = { ContainerSpec: { Image: 'registry.example/db:1', Mounts }, Placement: { Constraints } };
  return { Name, Labels: {}, Mode: { Replicated: { Replicas: 1 } }, TaskTemplate, ...more };
}

export class Run {
  readonly world: World;

  constructor(seed: number, withRsync = 5, options = {}) {
    this.world = new World(seed, { ...optionsOf(seed), hasOperator: false, ...options });
    for (const { volumes } of this.world.agents.slice(0, withRsync)) volumes.hasRsync = true;
  }

  get view() {
    const { process } = this.world.leader() ?? this.world.managers.find((one) => one.process) ?? {};
    return process?.store.view ?? expect.fail();
  }

  get moves() {
    return [...this.view.list('move')];
  }

  host(name: string) {
    return this.world.agents.find((one) => one.name === name) ?? expect.fail(name);
  }

  /** Where a container has the volume. */
  at(volume = 'data'): string | undefined {
    return this.world.agents.find(({ executor, volumes }) =>
      executor.running().some((id) => volumes.users.get(id)?.includes(volume)),
    )?.name;
  }

  until(what: string, holds: () => unknown, limitMs = 90_000) {
    return this.world.until(() => (holds() ? undefined : `${what}: ${JSON.stringify(this.moves.at(-1))}`), limitMs);
  }

  reaches(phase: MovePhase) {
    return this.until(phase, () => this.moves.at(-1)?.phase === phase);
  }

  /** The refusal, if there is one within a moment. */
  async call<M extends ControlMethod>(method: M, request: ControlRequest<M>): Promise<string> {
    let refusal = '';
    const process = this.world.leader()?.process;
    if (process?.clock.frozen === false)
      process.manager.backend.call(method, request).catch((error: unknown) => {
        if (!(error instanceof ClusterError) || error.kind === 'internal') this.world.fail(String(error));
        refusal = String(error);
      });
    await this.world.pass(500);
    return refusal;
  }

  move(node: string, name = 'data') {
    return this.call('volume.move', { name, node, dryRun: false });
  }

  set(id: string, Availability: Availability) {
    const { spec, meta } = this.view.get('node', id) ?? expect.fail();
    return this.call('node.update', { id, version: meta.version, spec: { ...spec, Availability } });
  }

  async put(spec: ServiceSpec, waitMs = 6_000) {
    const old = this.view.serviceByName(spec.Name);
    if (old === undefined) await this.call('service.create', { spec });
    else await this.call('service.update', { id: old.id, version: old.meta.version, spec });
    await this.world.pass(waitMs);
  }

  /** Returns what puts the cluster back to this moment. */
  async backUp() {
    const { world } = this;
    const finish = (work: Promise<unknown>) => {
      let isDone = false;
      world.run(work.then(() => void (isDone = true)));
      return world.until(() => (isDone ? undefined : 'the work goes on'), 30_000);
    };
    const { backend } = world.leader()?.process?.manager ?? expect.fail();
    const backup = backend.backup().then(buffer);
    await finish(backup);
    return async ({ inPlace = false } = {}) => {
      const present = inPlace ? { view: this.view, tasks: [...this.view.list('task')] } : undefined;
      for (const manager of world.managers) manager.crash();
      await finish(world.managers[0].restore(await backup, false, present));
      await this.until('it leads', () => world.leader());
    };
  }

  waits() {
    return dataNotes(this.view, this.view.serviceByName('db') ?? expect.fail()).waits.join();
  }
}

/** `db` runs on a1, and may run anywhere. */
export async function withDb({ volumes = ['data'], withRsync = 5, more = {} } = {}) {
  const run = new Run(2, withRsync);
  await run.world.setUp();
  await run.put(specOf('db', volumes, ['node.hostname==a1'], more));
  await run.put(specOf('db', volumes, [], more), 0);
  return run;
}
