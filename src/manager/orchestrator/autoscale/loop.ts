/**
 * Asks the nodes of autoscaled services for their latest samples, and writes a number of replicas
 * that has changed. Without such a service it sleeps.
 */

import { abortable } from '../../../lib/abortable.ts';
import { replicasOf } from '../../../model/defaults.ts';
import { type NodeUsage, usageStepMs } from '../../../model/messages/usage.ts';
import type { Node, Service, Task } from '../../../model/objects.ts';
import { noteScaling } from '../../../model/releases/revisions.ts';
import { autoscaleOf } from '../../../model/schedules/autoscale.ts';
import { isStopped } from '../../../model/services/stopped.ts';
import { isLive } from '../../../tasks/task.ts';
import { CommitLoop, type Step } from '../../store/commit-loop.ts';
import type { Transaction } from '../../store/port.ts';
import type { OrchestratorOptions } from '../options.ts';
import { decideScaling, loadOf, type Scaling } from './decide.ts';

export interface AutoscaleOptions extends Omit<OrchestratorOptions, 'random'> {
  /** Asks a node for its latest samples. Rejects if the node is silent. */
  readonly usageOf: (node: Node) => Promise<NodeUsage>;
}

type Item = Scaling & { readonly service: Service };

export class AutoscaleLoop extends CommitLoop {
  readonly #options: AutoscaleOptions;
  readonly #stopped = new AbortController();
  readonly #decisions = new Map<string, Scaling>();
  #isAsleep = true;

  constructor(options: AutoscaleOptions) {
    super({
      ...options,
      name: 'autoscale',
      doing: 'autoscaling',
      record: (events) => this.#isAsleep && events.some(({ table, after }) => table === 'service' && follows(after)),
      run: () => this.#run(),
    });
    this.#options = options;
  }

  override stop(): Promise<void> {
    this.#stopped.abort();
    return super.stop();
  }

  /** Returns the reason for the latest decision, or '' if there is none yet. */
  reasonOf(serviceId: string): string {
    return this.#decisions.get(serviceId)?.reason ?? '';
  }

  async #run(): Promise<void> {
    const { store, clock, usageOf } = this.#options;
    const { view } = store;
    const ids = [...view.list('service')].filter(follows).map(({ id }) => id);
    for (const id of this.#decisions.keys()) if (!follows(view.get('service', id))) this.#decisions.delete(id);
    this.#isAsleep = ids.length === 0;
    if (this.#isAsleep) return;
    this.wakeAt(clock.now() + usageStepMs);
    const tasks = ids.flatMap((id) => [...view.tasksOfService(id)].filter(isLive));
    const nodes = new Set(tasks.flatMap(({ nodeId }) => view.get('node', nodeId) ?? []));
    const usage = new Map<string, NodeUsage>();
    const asked = Array.from(nodes, async (node) => usage.set(node.id, await usageOf(node)));
    await abortable(Promise.allSettled(asked), this.#stopped.signal);
    await this.work(this.#steps(ids, usage), { write });
  }

  *#steps(ids: readonly string[], usage: ReadonlyMap<string, NodeUsage>): Generator<Step<Item>, void> {
    const { store, clock } = this.#options;
    const cpusOf = ({ id, nodeId }: Task) => usage.get(nodeId)?.tasks[id]?.cpus;
    for (const id of ids) {
      const service = store.view.get('service', id);
      const range = service && follows(service) ? autoscaleOf(service.spec) : undefined;
      if (service === undefined || range === undefined) continue;
      const load = loadOf(service, store.view, { now: clock.now(), cpusOf });
      const scaling = decideScaling(service, { range, load, at: clock.monotonic(), last: this.#decisions.get(id) });
      this.#decisions.set(id, scaling);
      this.spend(load.percents.length);
      yield scaling.replicas === replicasOf(service.spec) ? undefined : [{ ...scaling, service }];
    }
  }
}

function follows(service: Service | undefined): boolean {
  return service !== undefined && !isStopped(service) && autoscaleOf(service.spec) !== undefined;
}

/**
 * Writes the new number of replicas, unless the service has changed meanwhile. The revision and the
 * previous spec stay, so that a rollback undoes what a user did.
 */
function write(tx: Transaction, { service, replicas, reason }: Item): void {
  if (tx.get('service', service.id)?.meta.version !== service.meta.version) return;
  const spec = { ...service.spec, Mode: { Replicated: { Replicas: replicas } } };
  const lastStep = { at: tx.now, from: replicasOf(service.spec), to: replicas, reason };
  tx.update('service', { ...service, spec, lastStep, scaling: noteScaling(service, tx.now, 'autoscaling') });
}
