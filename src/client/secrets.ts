import type { ApiFileUpdate, ApiSecret, NewSecret } from '../model/messages/api-types.ts';
import { enc, type Filters, list } from './request.ts';
import type { Transport } from './transport.ts';

export class SecretsClient {
  readonly #http: Transport;

  constructor(http: Transport) {
    this.#http = http;
  }

  list(filters?: Filters): Promise<ApiSecret[]> {
    return list(this.#http, '/secrets', filters);
  }

  inspect(id: string): Promise<ApiSecret> {
    return this.#http.json('GET', `/secrets/${enc(id)}`);
  }

  create(body: NewSecret): Promise<{ ID: string }> {
    return this.#http.json('POST', '/secrets/create', { body });
  }

  async update(id: string, version: number, body: NewSecret): Promise<void> {
    await this.#http.json('POST', `/secrets/${enc(id)}/update`, { query: { version }, body });
  }

  /** Updates the secret like `update`, and gives the services that use it the new version. */
  roll(id: string, version: number, body: NewSecret): Promise<ApiFileUpdate> {
    return this.#http.json('POST', `/secrets/${enc(id)}/update`, { query: { version, roll: true }, body });
  }

  /**
   * Makes an earlier version of a secret the current version, if `replaces` is still current. No
   * service changes.
   */
  async restore(id: string, replaces: string): Promise<void> {
    await this.#http.json('POST', `/tscluster/secrets/${enc(id)}/restore`, { query: { replaces } });
  }

  async remove(id: string): Promise<void> {
    await this.#http.json('DELETE', `/secrets/${enc(id)}`);
  }
}
