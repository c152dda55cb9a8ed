import type { ApiNetwork, CreateNetworkBody } from '../model/messages/api-types.ts';
import { enc, type Filters, filterText, list } from './request.ts';
import type { Transport } from './transport.ts';

export class NetworksClient {
  readonly #http: Transport;

  constructor(http: Transport) {
    this.#http = http;
  }

  list(filters?: Filters): Promise<ApiNetwork[]> {
    return list(this.#http, '/networks', filters);
  }

  /** Finds a network that services can use, including the networks `host` and `none`. */
  find(id: string): Promise<ApiNetwork> {
    return this.#http.json('GET', `/networks/${enc(id)}`, { query: { scope: 'swarm' } });
  }

  /** Reads a network, and with `verbose` also the services and nodes that are on it. */
  inspect(id: string, options: { readonly verbose: boolean }): Promise<ApiNetwork> {
    return this.#http.json('GET', `/networks/${enc(id)}`, { query: { verbose: options.verbose ? true : undefined } });
  }

  prune(filters?: Filters): Promise<{ NetworksDeleted?: readonly string[] | null }> {
    return this.#http.json('POST', '/networks/prune', { query: { filters: filterText(filters) } });
  }

  create(body: CreateNetworkBody): Promise<{ Id: string; Warning?: string }> {
    return this.#http.json('POST', '/networks/create', { body });
  }

  async remove(id: string): Promise<void> {
    await this.#http.json('DELETE', `/networks/${enc(id)}`);
  }
}
