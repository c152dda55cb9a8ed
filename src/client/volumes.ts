import type { ApiVolume, ApiVolumes, NewVolume } from '../model/messages/api-types.ts';
import type { MoveDocument } from '../model/move.ts';
import { enc, type Filters, filterText } from './request.ts';
import type { Transport } from './transport.ts';

export class VolumesClient {
  readonly #http: Transport;

  constructor(http: Transport) {
    this.#http = http;
  }

  /** `size` makes the nodes measure their volumes, which is slow. */
  list(filters?: Filters, size = false): Promise<ApiVolumes> {
    return this.#http.json('GET', '/volumes', { query: { filters: filterText(filters), size: size ? 1 : undefined } });
  }

  inspect(name: string): Promise<ApiVolume> {
    return this.#http.json('GET', `/volumes/${enc(name)}`);
  }

  create(body: NewVolume): Promise<ApiVolume> {
    return this.#http.json('POST', '/volumes/create', { body });
  }

  /** Deletes the volume and its data, on all nodes or on one. */
  async remove(name: string, { node, force }: { readonly node?: string; readonly force?: boolean }): Promise<void> {
    await this.#http.json('DELETE', `/volumes/${enc(name)}`, {
      query: { node, force: force === true ? 1 : undefined },
    });
  }

  /** Begins a move and returns. `dryRun` says what would move, or fails as the move would. */
  move(name: string, to: { readonly node: string; readonly dryRun?: boolean | undefined }): Promise<MoveDocument> {
    const query = { node: to.node, dryRun: to.dryRun === true ? 1 : undefined };
    return this.#http.json('POST', `/tscluster/volumes/${enc(name)}/move`, { query });
  }

  /** Those under way, and those of the last hour. */
  moves(): Promise<readonly MoveDocument[]> {
    return this.#http.json('GET', '/tscluster/volumes/moves');
  }

  prune(filters?: Filters): Promise<{ VolumesDeleted?: readonly string[] | null; SpaceReclaimed?: number }> {
    return this.#http.json('POST', '/volumes/prune', { query: { filters: filterText(filters) } });
  }
}
