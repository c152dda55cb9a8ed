/**
 * Deletes stale conntrack entries. When a backend is withdrawn, UDP flows and unanswered SYNs would
 * stay pinned to it, so their entries are deleted. When it is gone, all its entries are deleted.
 * Containers on its overlay network are then reset, and other clients notice on their next packet.
 */
import type { Cancel, Clock } from '../../../lib/clock.ts';
import { isKind, messageOf } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/log.ts';
import { type Kernel, type Netns, within } from './kernel.ts';
import { resetsOf } from './resets.ts';

/** Delays the deletion, so that replies in flight still match their entry. */
const graceMs = 500;
/**
 * How long the conntrack entries of a stopping container are kept. This covers the usual stop of a
 * task, so that its clients still see their connections close.
 */
const closingMs = 30_000;
/** The most queued addresses per namespace. Each costs a scan of the conntrack table. */
const waitingMax = 1_024;
const everyAddress = '*';

interface Waiting {
  /**
   * Which entries to delete. `begun`: UDP flows and unanswered SYNs. `translated`: connections that
   * were made to a virtual IP.
   */
  readonly extent: 'begun' | 'translated' | 'all';
  readonly at: number;
}

/** Finds entries of the host. Returns the arguments of `conntrack` that delete them. */
type Sweep = (kernel: Kernel) => Promise<readonly (readonly string[])[]>;

interface ConnectionsOptions {
  readonly clock: Clock;
  readonly log: Log;
}

/** Finds the namespace of the local container that has an address on the network of `netns`. */
type FindContainer = (address: string, netns: Netns) => string | undefined;

export class Connections {
  readonly #kernel: Kernel;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #findContainer: FindContainer | undefined;
  /** By namespace and address. */
  readonly #waiting = new Map<Netns, Map<string, Waiting>>();
  #timer: { readonly at: number; readonly cancel: Cancel } | undefined;
  #sweep: { readonly find: Sweep; readonly at: number } | undefined;
  #isRunning = false;
  #running: Promise<void> = Promise.resolve();
  #isMissing = false;

  constructor(kernel: Kernel, { clock, log }: ConnectionsOptions, findContainer?: FindContainer) {
    this.#kernel = kernel;
    this.#clock = clock;
    this.#log = log;
    this.#findContainer = findContainer;
  }

  /** True when `conntrack` is not installed. */
  get isMissing(): boolean {
    return this.#isMissing;
  }

  /** Notes that the address gets no new connections. Its established TCP connections may finish. */
  leaves(address: string, netns?: string): void {
    if (this.#waiting.get(netns)?.get(address)?.extent !== 'all') this.#wait(netns, address, 'begun', graceMs);
  }

  /**
   * Notes that the address's node is down. Direct connections may outlast that, so only the entries
   * of those to a virtual IP are deleted, which can go to another task.
   */
  isLost(address: string, netns: string): void {
    this.#wait(netns, address, 'translated', 0);
  }

  /**
   * Notes that the address's node is back, and that its container is gone or about to close its
   * connections. All its entries are deleted after `closingMs`.
   */
  goesSoon(address: string): void {
    this.#wait(undefined, address, 'all', closingMs);
  }

  /** Deletes all entries of an address whose container or node is gone. */
  isGone(address: string, netns?: string): void {
    this.#wait(netns, address, 'all', 0);
  }

  /** Cancels the deletions for an address, because connections are sent to it again. */
  returns(address: string, netns?: string): void {
    this.#waiting.get(netns)?.delete(address);
  }

  /**
   * Schedules the deletion of the entries that `find` chooses. Replaces a sweep that has not begun.
   */
  sweep(find: Sweep): void {
    this.#sweep = { find, at: this.#sweep?.at ?? this.#clock.monotonic() + graceMs };
    this.#wakeAt(this.#sweep.at);
  }

  close(): Promise<void> {
    this.#sweep = undefined;
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const waiting of this.#waiting.values()) waiting.clear();
    return this.#running;
  }

  #wait(netns: Netns, address: string, extent: Waiting['extent'], delayMs: number): void {
    const waiting = this.#waiting.getOrInsertComputed(netns, () => new Map());
    if (waiting.has(everyAddress)) return;
    waiting.delete(address);
    const at = this.#clock.monotonic() + delayMs;
    waiting.set(address, { extent, at });
    if (waiting.size > waitingMax) this.#limit(netns, waiting);
    this.#wakeAt(at);
  }

  /**
   * Handles queue overflow. An overlay namespace flushes its whole table: direct connections
   * recover on their next packet, and those to virtual IPs must reconnect. The host's table is
   * shared, so there the oldest address is left to time out.
   */
  #limit(netns: Netns, waiting: Map<string, Waiting>): void {
    const [oldest = ''] = waiting.keys();
    if (netns === undefined) return void waiting.delete(oldest);
    waiting.clear();
    waiting.set(everyAddress, { extent: 'all', at: this.#clock.monotonic() });
  }

  #wakeAt(at: number): void {
    if (this.#isRunning || (this.#timer !== undefined && this.#timer.at <= at)) return;
    this.#timer?.cancel();
    const cancel = this.#clock.timer(Math.max(0, at - this.#clock.monotonic()), () => {
      this.#timer = undefined;
      this.#running = this.#forgetDue();
    });
    this.#timer = { at, cancel };
  }

  async #forgetDue(): Promise<void> {
    this.#isRunning = true;
    for (const [netns, waiting] of this.#waiting) {
      for (const [address, { extent, at }] of [...waiting]) {
        if (at > this.#clock.monotonic() || !waiting.delete(address)) continue;
        for (const args of deletions(address, extent)) await this.#run(netns, args);
      }
      if (waiting.size === 0) this.#waiting.delete(netns);
    }
    await this.#sweepIfDue();
    this.#isRunning = false;
    const times = [...this.#waiting.values()].flatMap((waiting) => [...waiting.values()].map(({ at }) => at));
    if (this.#sweep !== undefined) times.push(this.#sweep.at);
    if (times.length > 0) this.#wakeAt(Math.min(...times));
  }

  async #sweepIfDue(): Promise<void> {
    const sweep = this.#sweep;
    if (sweep === undefined || sweep.at > this.#clock.monotonic()) return;
    this.#sweep = undefined;
    try {
      for (const args of await sweep.find(this.#kernel)) await this.#run(undefined, args);
    } catch (error) {
      this.#report(error);
    }
  }

  async #run(netns: Netns, args: readonly string[]): Promise<void> {
    try {
      const [program, words] = within(netns, 'conntrack', args);
      const deleted = await this.#kernel.change(program, words).catch((error: unknown) => {
        // Retry once, because no later sync repairs conntrack entries.
        if (isKind(error, 'unavailable')) return this.#kernel.change(program, words);
        throw error;
      });
      this.#isMissing = false;
      await this.#resetClients(netns, deleted);
    } catch (error) {
      this.#report(error);
    }
  }

  async #resetClients(netns: Netns, deleted: string): Promise<void> {
    for (const { client, args } of resetsOf(deleted)) {
      const container = this.#findContainer?.(client, netns);
      if (container === undefined) continue;
      await this.#kernel
        .change(...within(container, 'ss', args))
        .catch((error: unknown) => this.#log.warn('resetting connections', { client, error: messageOf(error) }));
    }
  }

  #report(error: unknown): void {
    const message = messageOf(error);
    this.#isMissing = isKind(error, 'failed_precondition') || /failed to execute/.test(message);
    // `conntrack` also fails if nothing matches or the namespace is gone. Both are harmless.
    const isNothing = / 0 flow entries|cannot open/.test(message);
    if (!this.#isMissing && !isNothing) this.#log.warn('forgetting connections', { error: message });
  }
}

function deletions(address: string, extent: Waiting['extent']): readonly (readonly string[])[] {
  if (address === everyAddress) return [['-F'], ['-F', '-f', 'ipv6']];
  const ofAddress = [...(address.includes(':') ? ['-f', 'ipv6'] : []), '--reply-src', address];
  if (extent === 'all') return [['-D', ...ofAddress]];
  if (extent === 'translated') return [['-D', ...ofAddress, '--dst-nat']];
  return [
    ['-D', '-p', 'udp', ...ofAddress],
    ['-D', '-p', 'tcp', '--state', 'SYN_SENT', ...ofAddress],
  ];
}
