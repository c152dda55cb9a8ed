/**
 * Watches the host's network, so that changes trigger a sync without polling. Our own changes
 * trigger one too, which then finds nothing to do.
 */
import { Backoff } from '../../../lib/backoff.ts';
import type { Cancel, Clock } from '../../../lib/clock.ts';
import { type Running, start } from '../../run.ts';
import { tableName } from '../kernel/names.ts';
import { branchPrefix } from '../kernel/table.ts';

export interface Watched {
  /** Prints a line for each change. */
  readonly program: string;
  readonly matters: RegExp;
  /** The delay from the first event to `changed`, which batches bursts. */
  readonly settleMs: number;
}

/**
 * Detects the deletion of our rules, e.g. by a firewall reload, so that they are restored at once.
 * Branch chains are ignored, because they change with every task.
 */
export const ourRules: Watched = {
  program: 'nft monitor destroy rules',
  matters: new RegExp(`^delete rule (ip6? ${tableName} (?!${branchPrefix})|ip filter DOCKER-USER )`),
  settleMs: 500,
};

export const anything: Watched = {
  program: 'ip monitor link address route rule netconf',
  matters: /./,
  settleMs: 60_000,
};

const restartMs = { firstMs: 500, maxMs: 60_000 };

export class Watch {
  readonly #clock: Clock;
  readonly #watched: Watched;
  readonly #changed: () => void;
  readonly #backoff = new Backoff(restartMs);
  #running: Running | undefined;
  /** Between two runs of the program. */
  #cancelPause: Cancel | undefined;

  constructor(clock: Clock, watched: Watched, changed: () => void) {
    this.#clock = clock;
    this.#watched = watched;
    this.#changed = changed;
  }

  /** Watches until the first change. Does nothing if it watches already, or is about to report. */
  start(): void {
    if (this.#running !== undefined || this.#cancelPause !== undefined) return;
    const { program, matters, settleMs } = this.#watched;
    // However this process ends, its end of the pipe closes, and that ends the program.
    const script = `exec 3<&0; (read -r end <&3; kill $$) >/dev/null 2>&1 & exec ${program} 3<&-`;
    const running = start('sh', ['-c', script], (line) => {
      if (this.#running === running && matters.test(line)) this.#pause(settleMs);
    });
    this.#running = running;
    const startedMs = this.#clock.monotonic();
    // A program that died may have missed a change, so its end counts as one.
    const ended = () => {
      if (this.#clock.monotonic() - startedMs > restartMs.maxMs) this.#backoff.reset();
      if (this.#running === running) this.#pause(this.#backoff.nextMs());
    };
    running.ended.then(ended, ended);
  }

  stop(): void {
    this.#running?.end();
    this.#running = undefined;
    this.#cancelPause?.();
    this.#cancelPause = undefined;
  }

  #pause(delayMs: number): void {
    this.stop();
    this.#cancelPause = this.#clock.timer(delayMs, () => {
      this.#cancelPause = undefined;
      this.#changed();
    });
  }
}
