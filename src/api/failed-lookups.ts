import { hash } from 'node:crypto';
import { BoundedCache } from '../lib/bounded-cache.ts';
import type { Clock } from '../lib/clock.ts';
import { tagOf } from '../model/releases/image-pin.ts';

const imagesMax = 1_000;
const rememberedMs = 60_000;

/**
 * Remembers recent image lookups that failed. After a failed lookup Docker's client sends the bare
 * tag, just as with `--no-resolve-image`, so only the lookup before the write tells the two cases
 * apart. Docker's client also sends a login that the registry has just refused in the lookup.
 */
export class FailedLookups {
  readonly #clock: Clock;
  /**
   * The failed lookups by image. They are counted, because several clients may deploy the same
   * image at once.
   */
  readonly #failed = new BoundedCache<string, { readonly count: number; readonly at: number }>(imagesMax);
  /** When a registry last refused a login for an image. */
  readonly #refusedAt = new BoundedCache<string, number>(imagesMax);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(image: string): void {
    this.#failed.set(tagOf(image), { count: (this.#recent(image)?.count ?? 0) + 1, at: this.#clock.monotonic() });
  }

  /** Whether a failed lookup came before this write. Each failed lookup counts for one write. */
  take(image: string): boolean {
    const { count = 0, at = 0 } = this.#recent(image) ?? {};
    if (count > 0) this.#failed.set(tagOf(image), { count: count - 1, at });
    return count > 0;
  }

  /** Records the registry's answer to the login in the header `auth`. */
  noteLogin(image: string, auth: string, isRefused: boolean): void {
    if (isRefused) this.#refusedAt.set(makeLoginKey(image, auth), this.#clock.monotonic());
    else this.#refusedAt.delete(makeLoginKey(image, auth));
  }

  /** Whether a recent lookup of the image has seen this login refused. */
  wasRefused(image: string, auth: string): boolean {
    const at = this.#refusedAt.get(makeLoginKey(image, auth));
    return at !== undefined && this.#clock.monotonic() - at <= rememberedMs;
  }

  #recent(image: string) {
    const found = this.#failed.get(tagOf(image));
    return found !== undefined && this.#clock.monotonic() - found.at <= rememberedMs ? found : undefined;
  }
}

function makeLoginKey(image: string, auth: string): string {
  return hash('sha256', `${tagOf(image)} ${auth}`);
}
