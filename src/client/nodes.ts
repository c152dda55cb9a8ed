import type { ApiNode } from '../model/messages/api-types.ts';
import type { NodeForecast } from '../model/messages/explain.ts';
import type { NodeSpec } from '../model/spec.ts';
import { enc, type Filters, list } from './request.ts';
import type { Transport } from './transport.ts';

export class NodesClient {
  readonly #http: Transport;

  constructor(http: Transport) {
    this.#http = http;
  }

  list(filters?: Filters): Promise<ApiNode[]> {
    return list(this.#http, '/nodes', filters);
  }

  inspect(id: string): Promise<ApiNode> {
    return this.#http.json('GET', `/nodes/${enc(id)}`);
  }

  async update(id: string, version: number, spec: NodeSpec): Promise<void> {
    await this.#http.json('POST', `/nodes/${enc(id)}/update`, { query: { version }, body: spec });
  }

  /** Forecasts what an update of the node would do, or without `spec` what its removal would do. */
  dryRun(id: string, spec?: NodeSpec): Promise<NodeForecast> {
    const change = spec === undefined ? { query: { remove: 1 } } : { body: spec };
    return this.#http.json('POST', `/tscluster/nodes/${enc(id)}/dry-run`, change);
  }

  async readmit(id: string): Promise<void> {
    await this.#http.json('POST', `/tscluster/nodes/${enc(id)}/readmit`, {});
  }

  async remove(id: string, force: boolean): Promise<void> {
    await this.#http.json('DELETE', `/nodes/${enc(id)}`, { query: { force: force ? 1 : undefined } });
  }
}
