/**
 * Watches the host's network, so that changes trigger a sync without polling. Our own changes
 * trigger one too, which then finds nothing to do.
 */
import { Backoff } from '../../../lib/backoff.ts';
import type { Cancel, Clock } from '../../../lib/clock.ts';
import { type Running, start } from '../../system/run.ts';
import { tableName } from '../kernel/names.ts';
import { branchPrefix } from '../kernel/table.ts';
import { ingressLink, linkPrefix } from './names.ts';

export interface Watched {
  /** A command that prints a line for each change. */
  readonly program: string;
  /**
   * Matches the lines that count as a change. The group `ours` matches if the change concerns what
   * we wrote.
   */
  readonly matters: RegExp;
  /** The delay from the first event to `changed`, which batches bursts. */
  readonly settleMs: number;
  /**
   * Whether the program keeps running after a change. By default it ends, until the next `start`.
   */
  readonly isLasting?: boolean;
}

/**
 * Sees other firewalls change, and our rules being deleted, e.g. by a firewall reload. Branch
 * chains are ignored, because they change with every task. The program keeps running, because a
 * firewall changes in many steps, and the last step must not fall between two runs. `nft monitor`
 * gets no filter for deletions, because none suits every version: `destroy` became a keyword, which
 * `nft monitor` then refused.
 */
export const firewallRules: Watched = {
  program: 'nft monitor',
  matters: new RegExp(
    `^(?<ours>delete rule (?:ip6?|inet) ${tableName} (?!${branchPrefix}))|^\\w+ (rule|chain|table) \\w+ (?!${tableName}( |$))`,
  ),
  settleMs: 500,
  isLasting: true,
};

/**
 * Sees forwarding being switched off, as `sysctl --system` does on Google Cloud's images, and the
 * routes of other links change. Each address of the host has a route.
 */
export const routing: Watched = {
  program: 'ip -4 monitor route netconf',
  matters: new RegExp(
    `(?<ours> all forwarding off)|^(Deleted )?([a-z]+ )?\\d+\\.(?!.* dev (${linkPrefix}|${ingressLink} ))`,
  ),
  settleMs: 500,
  isLasting: true,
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
  readonly #changed: (mayBeOurs: boolean) => void;
  readonly #backoff = new Backoff(restartMs);
  #running: Running | undefined;
  #mayBeOurs = false;
  /** Cancels the pending report of a change. Undefined while no report is pending. */
  #cancelPause: Cancel | undefined;

  constructor(clock: Clock, watched: Watched, changed: (mayBeOurs: boolean) => void) {
    this.#clock = clock;
    this.#watched = watched;
    this.#changed = changed;
  }

  /**
   * Starts watching. Does nothing if the program already runs, or if a change is about to be
   * reported.
   */
  start(): void {
    if (this.#running !== undefined || this.#cancelPause !== undefined) return;
    const { program, matters, settleMs, isLasting = false } = this.#watched;
    // However this process ends, its end of the pipe closes, and that ends the program.
    const script = `exec 3<&0; (read -r end <&3; kill $$) >/dev/null 2>&1 & exec ${program} 3<&-`;
    const running = start('sh', ['-c', script], (line) => {
      const match = matters.exec(line);
      if (this.#running !== running || match === null) return;
      this.#mayBeOurs ||= match.groups?.['ours'] !== undefined;
      if (isLasting) this.#report(settleMs);
      else this.#pause(settleMs);
    });
    this.#running = running;
    const startedMs = this.#clock.monotonic();
    // A program that died may have missed a change, so its end counts as one.
    const ended = () => {
      if (this.#clock.monotonic() - startedMs > restartMs.maxMs) this.#backoff.reset();
      if (this.#running !== running) return;
      this.#mayBeOurs = true;
      this.#pause(this.#backoff.nextMs());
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
    this.#report(delayMs);
  }

  #report(delayMs: number): void {
    this.#cancelPause ??= this.#clock.timer(delayMs, () => {
      this.#cancelPause = undefined;
      const mayBeOurs = this.#mayBeOurs;
      this.#mayBeOurs = false;
      this.#changed(mayBeOurs);
    });
  }
}
