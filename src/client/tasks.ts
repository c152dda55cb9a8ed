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

  /** `task`: `SERVICE.SLOT`, or an id. */
  move(
    task: string,
    to: { node: string | undefined; withoutData: true | undefined },
  ): Promise<{ Hostname: string; Warnings?: readonly string[] }> {
    return this.#http.json('POST', `/tscluster/tasks/${enc(task)}/move`, {
      query: { node: to.node, withoutData: to.withoutData && 1 },
    });
  }

  /** No `services`: all. `Number` is that of the run that began, if one did. */
  rebalance(
    services: readonly string[],
    { dryRun = false } = {},
  ): Promise<RebalancePlan & { readonly Number?: number }> {
    return this.#http.json('POST', `/tscluster/rebalance${dryRun ? '/dry-run' : ''}`, {
      query: { services: services.join(',') },
    });
  }

  /** The last run. */
  rebalancing(): Promise<Rebalancing> {
    return this.#http.json('GET', '/tscluster/rebalance');
  }

  explain(id: string): Promise<TaskExplanation> {
    return this.#http.json('GET', `/tscluster/tasks/${enc(id)}/explain`);
  }
}
