import type { TaskExplanation } from '../model/explain.ts';
import { enc, type Filters, list } from './request.ts';
import type { Transport } from './transport.ts';
import type { ApiTask } from './types.ts';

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

  explain(id: string): Promise<TaskExplanation> {
    return this.#http.json('GET', `/tscluster/tasks/${enc(id)}/explain`);
  }
}
