/** Knows which resolvers have stopped answering. */
import type { Clock } from '../../../lib/clock.ts';

/**
 * A resolver counts as silent after this time. It is less than the shortest `timeout:` of
 * resolv.conf, so that a client's second try already gets to the next resolver quickly.
 */
export const silentAfterMs = 750;
/**
 * A silent resolver with this many open queries is asked last. Each open query holds a socket, even
 * after another resolver has answered the client.
 */
export const openPerSilentMax = 64;
const resolversMax = 256;

interface Queries {
  open: number;
  /** When the first query after the resolver's last answer was sent. */
  unansweredSince: number | undefined;
}

export class Silence {
  readonly #clock: Clock;
  readonly #byResolver = new Map<string, Queries>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  isSilent(resolver: string): boolean {
    const since = this.#byResolver.get(resolver)?.unansweredSince;
    return since !== undefined && this.#clock.monotonic() - since >= silentAfterMs;
  }

  /**
   * Returns the resolvers in their order, except that a silent one with many open queries comes
   * last.
   */
  sort(resolvers: readonly string[]): readonly string[] {
    const rank = (one: string) =>
      Number(this.isSilent(one) && (this.#byResolver.get(one)?.open ?? 0) >= openPerSilentMax);
    return resolvers.toSorted((one, other) => rank(one) - rank(other));
  }

  /** Notes a query that was just sent, and passes its answer on. */
  async note(resolver: string, asked: Promise<Buffer | undefined>): Promise<Buffer | undefined> {
    if (this.#byResolver.size > resolversMax) this.#byResolver.clear();
    const queries = this.#byResolver.getOrInsertComputed(resolver, () => ({ open: 0, unansweredSince: undefined }));
    queries.unansweredSince ??= this.#clock.monotonic();
    queries.open++;
    const answer = await asked;
    queries.open--;
    if (answer !== undefined) queries.unansweredSince = undefined;
    return answer;
  }
}
