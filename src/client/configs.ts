import type { ApiConfig, ApiFileUpdate } from '../model/messages/api-types.ts';
import type { ConfigSpec } from '../model/spec.ts';
import { enc, type Filters, list } from './request.ts';
import type { Transport } from './transport.ts';

export class ConfigsClient {
  readonly #http: Transport;

  constructor(http: Transport) {
    this.#http = http;
  }

  list(filters?: Filters): Promise<ApiConfig[]> {
    return list(this.#http, '/configs', filters);
  }

  inspect(id: string): Promise<ApiConfig> {
    return this.#http.json('GET', `/configs/${enc(id)}`);
  }

  create(body: ConfigSpec): Promise<{ ID: string }> {
    return this.#http.json('POST', '/configs/create', { body });
  }

  async update(id: string, version: number, body: ConfigSpec): Promise<void> {
    await this.#http.json('POST', `/configs/${enc(id)}/update`, { query: { version }, body });
  }

  /** Updates the config like `update`, and gives the services that use it the new version. */
  roll(id: string, version: number, body: ConfigSpec): Promise<ApiFileUpdate> {
    return this.#http.json('POST', `/configs/${enc(id)}/update`, { query: { version, roll: true }, body });
  }

  /**
   * Makes an earlier version of a config the current version, if `replaces` is still current. No
   * service changes.
   */
  async restore(id: string, replaces: string): Promise<void> {
    await this.#http.json('POST', `/tscluster/configs/${enc(id)}/restore`, { query: { replaces } });
  }

  async remove(id: string): Promise<void> {
    await this.#http.json('DELETE', `/configs/${enc(id)}`);
  }
}
