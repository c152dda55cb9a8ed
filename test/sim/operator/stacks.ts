/**
 * The operator's `stack deploy --rollback-on-failure`. The command line needs real sockets, which
 * no seed repeats. So this makes its writes, and asks its rules what returns.
 */
import { isDeepStrictEqual } from 'node:util';
import { sleep } from '../../../src/lib/clock.ts';
import type { Service } from '../../../src/model/objects.ts';
import type { ServiceSpec } from '../../../src/model/spec.ts';
import { findStaying, listChangedStores, type ServiceChange } from '../../../src/stack/deploy/failed-deploy.ts';
import { brokenImage } from './services.ts';
import type { Terminal } from './terminal.ts';

const timeoutMs = 15_000;
/** It has no data, and the faults pause none of its updates. */
const front: ServiceSpec = {
  Name: 'front',
  Labels: {},
  Mode: { Replicated: { Replicas: 1 } },
  TaskTemplate: { ContainerSpec: { Image: 'registry.example/front:0' } },
  UpdateConfig: { FailureAction: 'continue' },
  RollbackConfig: { FailureAction: 'continue' },
};

export class StackCommands {
  readonly #terminal: Terminal;
  #deploys = 0;
  #isBusy = false;

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
  }

  /** Deploys a good front end together with a broken release of `service`, one run at a time. */
  async deployWithRollback({ spec }: Service): Promise<void> {
    if (this.#isBusy || spec.Mode.Replicated === undefined) return;
    this.#isBusy = true;
    if (this.#find(front.Name) === undefined)
      await this.#terminal.call('create front', 'service.create', { spec: front });
    const good = await this.#write(front.Name, `registry.example/front:${++this.#deploys}`, 1);
    const bad = good && (await this.#write(spec.Name, brokenImage, 2));
    if (bad !== undefined && (await this.#awaitFailure(spec.Name))) await this.#takeBack([good, bad]);
    this.#isBusy = false;
  }

  async #write(name: string, image: string, Step: number): Promise<ServiceChange | undefined> {
    const service = this.#find(name);
    if (service === undefined) return undefined;
    // The service may have the broken image already, and the same container would risk no data.
    const { TaskTemplate } = service.spec;
    const ContainerSpec = { ...TaskTemplate.ContainerSpec, Image: image, Env: [`DEPLOY=${this.#deploys}`] };
    const spec = { ...service.spec, TaskTemplate: { ...TaskTemplate, ContainerSpec } };
    const step = { Number: this.#deploys, Step, Next: '', Removed: [] };
    this.#terminal.world.files.recall(name);
    const request = { id: service.id, version: service.meta.version, spec, step };
    const outcome = await this.#terminal.call(`deploy ${image} to ${name} of a stack`, 'service.update', request);
    return outcome === 'done' ? { name, before: service.spec, after: spec } : undefined;
  }

  async #awaitFailure(name: string): Promise<boolean> {
    for (let waitedMs = 0; waitedMs < timeoutMs; waitedMs += 200) {
      await sleep(this.#terminal.world.clock, 200);
      if (/paused|rollback/.test(this.#find(name)?.updateStatus?.state ?? '')) return true;
    }
    return false;
  }

  async #takeBack(changes: readonly ServiceChange[]): Promise<void> {
    if (listChangedStores(changes, []).length > 0) return;
    const services = changes.flatMap(({ name }) => this.#find(name) ?? []);
    const staying = findStaying(
      changes,
      changes.map(({ before }) => before),
      services.map(({ spec }) => spec),
    );
    for (const { id, meta, spec, deployed } of services.filter((one) => !staying.has(one.spec.Name))) {
      const { ContainerSpec: container } = spec.TaskTemplate;
      const target = changes.find(({ name }) => name === spec.Name).before.TaskTemplate.ContainerSpec;
      // After its own `failure_action: rollback`, the service has that container already.
      if (
        container.Mounts?.some(({ Source, ReadOnly }) => Source && !ReadOnly) &&
        !isDeepStrictEqual(container, target)
      )
        this.#terminal.world.fail(`a failed deploy takes back ${spec.Name}, which writes to a volume`);
      const request = { id, version: meta.version, to: deployed?.Before?.Revision ?? 0, deploy: this.#deploys };
      await this.#terminal.call(`take the deploy of ${spec.Name} back`, 'service.rollback', request);
    }
  }

  #find(name: string): Service | undefined {
    return this.#terminal.view?.serviceByName(name);
  }
}
