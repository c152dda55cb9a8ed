import type { ApiAccess, CreatedAccess, NewAccess } from '../model/messages/api-types.ts';
import { enc } from './request.ts';
import type { Transport } from './transport.ts';

export class AccessClient {
  readonly #http: Transport;

  constructor(http: Transport) {
    this.#http = http;
  }

  list(): Promise<ApiAccess[]> {
    return this.#http.json('GET', '/tscluster/access');
  }

  create(body: NewAccess): Promise<CreatedAccess> {
    return this.#http.json('POST', '/tscluster/access/create', { body });
  }

  async remove(name: string): Promise<void> {
    await this.#http.json('DELETE', `/tscluster/access/${enc(name)}`);
  }
}
