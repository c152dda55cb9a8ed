import { type RebalancePlan, type Rebalancing } from '../model/cluster/rebalancing.ts';
import type { ApiTask } from '../model/messages/api-types.ts';
import type { TaskExplanation } from '../model/messages/explain.ts';
import { enc, type Filters, list } from './request.ts';
import type { Transport } from './transport.ts';

export class TasksClient {
  readonly #http: Transport;

  constructor(http: Transport) {
    this.#http = http;
  }

  list(filters?: Filters, signal?: AbortSignal): Promise<ApiTask[]> {
    return list(this.#http, '/tasks', filters, {}, signal);
  }

  inspect(id: string): Promise<ApiTask> {
    return this.#http.json('GET', `/tasks/${enc(id)}`);
  }

  /**
   * Moves a task to another copy of its volume, or starts it without its data. `task` is
   * `SERVICE.SLOT`, or an id.
   */
  move(
    task: string,
    to: { node: string | undefined; withoutData: true | undefined },
  ): Promise<{ Hostname: string; Warnings?: readonly string[] }> {
    return this.#http.json('POST', `/tscluster/tasks/${enc(task)}/move`, {
      query: { node: to.node, withoutData: to.withoutData && 1 },
    });
  }

  /**
   * Rebalances `services`, or all services if the list is empty. `Number` is the number of the run
   * that began, if one did.
   */
  rebalance(
    services: readonly string[],
    { dryRun = false } = {},
  ): Promise<RebalancePlan & { readonly Number?: number }> {
    return this.#http.json('POST', `/tscluster/rebalance${dryRun ? '/dry-run' : ''}`, {
      query: { services: services.join(',') },
    });
  }

  /** Reads the last run of a rebalancing. */
  rebalancing(): Promise<Rebalancing> {
    return this.#http.json('GET', '/tscluster/rebalance');
  }

  explain(id: string): Promise<TaskExplanation> {
    return this.#http.json('GET', `/tscluster/tasks/${enc(id)}/explain`);
  }
}
