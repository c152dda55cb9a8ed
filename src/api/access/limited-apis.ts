/** One instance of the API for each limited access in use, which keeps caches and execs apart. */
import type { FastifyInstance } from 'fastify';

export const limitedApisMax = 16;

export class LimitedApis {
  readonly #create: (accessId: string) => FastifyInstance;
  /** By the id of the access. The one that was used last comes last. */
  readonly #apis = new Map<string, FastifyInstance>();

  constructor(create: (accessId: string) => FastifyInstance) {
    this.#create = create;
  }

  /** `connected`: the accesses with an open connection. Undefined: they take all places. */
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
      api.close().catch(() => {}); // it listens nowhere, and has only timers to end
    }
  }
}
