/**
 * Each limited access in use gets its own instance of the API, which keeps the caches and execs of
 * different accesses apart.
 */
import type { FastifyInstance } from 'fastify';

export const limitedApisMax = 16;

export class LimitedApis {
  readonly #create: (accessId: string) => FastifyInstance;
  /** The instances by the id of their access. The most recently used instance comes last. */
  readonly #apis = new Map<string, FastifyInstance>();

  constructor(create: (accessId: string) => FastifyInstance) {
    this.#create = create;
  }

  /**
   * Returns the access's instance of the API, and creates it if needed. `connected` has the
   * accesses with an open connection, whose instances must stay. Returns undefined if these take
   * all places.
   */
  open(accessId: string, connected: ReadonlySet<string>): FastifyInstance | undefined {
    if (!this.#apis.has(accessId) && this.#apis.size >= limitedApisMax) {
      const idle = [...this.#apis.keys()].find((id) => !connected.has(id));
      if (idle === undefined) return undefined;
      this.close((id) => id === idle);
    }
    const api = this.#apis.get(accessId) ?? this.#create(accessId);
    this.#apis.delete(accessId);
    this.#apis.set(accessId, api);
    return api;
  }

  close(isOver: (accessId: string) => boolean): void {
    for (const [id, api] of this.#apis) {
      if (!isOver(id)) continue;
      this.#apis.delete(id);
      api.close().catch(() => {}); // the instance listens nowhere, and has only timers to end
    }
  }
}
