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
  move(task: string, to: { node: string | undefined; withoutData: true | undefined }): Promise<{ Hostname: string }> {
    return this.#http.json('POST', `/tscluster/tasks/${enc(task)}/move`, {
      query: { node: to.node, withoutData: to.withoutData && 1 },
    });
  }

  explain(id: string): Promise<TaskExplanation> {
    return this.#http.json('GET', `/tscluster/tasks/${enc(id)}/explain`);
  }
}
