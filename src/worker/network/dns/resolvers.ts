/** The host's resolvers, from its resolv.conf. */
import { readFileSync, statSync } from 'node:fs';
import { isIP } from 'node:net';
import type { Clock } from '../../../lib/clock.ts';

const recheckMs = 1_000;

/**
 * Reads the file again if it changed, at most once a second. A missing or broken file has no
 * resolvers.
 */
export class HostResolvers {
  readonly #path: string;
  readonly #clock: Clock;
  #version = '';
  #checkedAt = Number.NEGATIVE_INFINITY;
  #resolvers: readonly string[] = [];

  constructor(path: string, clock: Clock) {
    this.#path = path;
    this.#clock = clock;
  }

  get(): readonly string[] {
    const now = this.#clock.monotonic();
    if (now - this.#checkedAt >= recheckMs) {
      this.#checkedAt = now;
      this.#reload();
    }
    return this.#resolvers;
  }

  #reload(): void {
    try {
      const { ino, size, mtimeMs } = statSync(this.#path);
      const version = [ino, size, mtimeMs].join(' ');
      if (version === this.#version) return;
      this.#resolvers = resolversOf(readFileSync(this.#path, 'utf8'));
      this.#version = version;
    } catch {
      this.#resolvers = [];
      this.#version = '';
    }
  }
}

export function resolversOf(text: string): readonly string[] {
  return text.split('\n').flatMap((line) => {
    const [word, address = ''] = line.trim().split(/\s+/);
    return word === 'nameserver' && isIP(address.split('%')[0] ?? '') !== 0 ? [address] : [];
  });
}
