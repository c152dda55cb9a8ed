import { BoundedCache } from '../lib/bounded-cache.ts';
import type { Clock } from '../lib/clock.ts';
import { tagOf } from '../model/releases/image-pin.ts';

const imagesMax = 1_000;
const rememberedMs = 60_000;

/**
 * After a failed lookup Docker's client sends the bare tag, just as with `--no-resolve-image`. Only
 * the lookup before the write tells the two apart.
 */
export class FailedLookups {
  readonly #clock: Clock;
  /** A count, because several clients may deploy the same image at once. */
  readonly #failed = new BoundedCache<string, { readonly count: number; readonly at: number }>(imagesMax);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(image: string): void {
    this.#failed.set(tagOf(image), { count: (this.#recent(image)?.count ?? 0) + 1, at: this.#clock.monotonic() });
  }

  /** Whether a failed lookup came before this write. Each one counts for one write. */
  take(image: string): boolean {
    const { count = 0, at = 0 } = this.#recent(image) ?? {};
    if (count > 0) this.#failed.set(tagOf(image), { count: count - 1, at });
    return count > 0;
  }

  #recent(image: string) {
    const found = this.#failed.get(tagOf(image));
    return found !== undefined && this.#clock.monotonic() - found.at <= rememberedMs ? found : undefined;
  }
}
