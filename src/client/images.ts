import type { ApiDistribution, PrunedImages } from '../model/messages/api-types.ts';
import type { ImageList } from '../model/messages/image.ts';
import { authHeader, enc, type Filters, filterText } from './request.ts';
import type { Transport } from './transport.ts';

export class ImagesClient {
  readonly #http: Transport;

  constructor(http: Transport) {
    this.#http = http;
  }

  list(filters?: Filters): Promise<ImageList> {
    return this.#http.json('GET', '/tscluster/images', { query: { filters: filterText(filters) } });
  }

  prune(filters: Filters): Promise<PrunedImages> {
    return this.#http.json('POST', '/images/prune', { query: { filters: filterText(filters) } });
  }

  /** The digest of a tag, from the registry. */
  distribution(reference: string, registryAuth?: string): Promise<ApiDistribution> {
    const path = `/distribution/${reference.split('/').map(enc).join('/')}/json`;
    return this.#http.json('GET', path, authHeader(registryAuth));
  }
}
