/** Follows the requests that are still open to tasks that have left their routes. */
import type { Cancel, Clock } from '../../../lib/clock.ts';
import { Listeners } from '../../../lib/listeners.ts';
import { SerialQueue } from '../../../lib/serial-queue.ts';
import { busyTasksOf, type Observed, type ObservedServer } from './plan.ts';
import type { ProxySocket } from './socket.ts';

const readEveryMs = 250;
/**
 * How long the readings go on after a server was disabled, even if it seems idle. A request that is
 * still connecting is not among the sessions of its server.
 */
const connectSeconds = 2;

export class BusyTasks {
  ids: readonly string[] = [];
  readonly changed = new Listeners<[]>();
  readonly #clock: Clock;
  /** Runs one reading at a time, so that an earlier one cannot replace a later one. */
  readonly #readings = new SerialQueue();
  #socket: ProxySocket | undefined;
  #servers: Observed['servers'] = new Map();
  #cancel: Cancel | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Reads from HAProxy which tasks are busy: now, and again until none is. `servers` are those
   * after a sync. Only the disabled servers that may have requests are read again.
   */
  follow(socket: ProxySocket, servers?: Observed['servers']): Promise<void> {
    this.#socket = socket;
    return this.#readings.run(() => {
      this.#servers = servers ?? this.#servers;
      return this.#read(socket);
    });
  }

  stop(): void {
    this.#socket = undefined;
    this.#cancel?.();
    this.#set([]);
  }

  async #read(socket: ProxySocket): Promise<void> {
    const draining = [...this.#servers.values()].filter(
      (server) => hasJustLeft(server) || (!server.isEnabled && server.sessions > 0),
    );
    const servers = await socket.servers({ servers: this.#servers, staleIds: draining.map(({ id }) => id) });
    this.#servers = servers;
    const ids = busyTasksOf(servers, await socket.streams());
    if (this.#socket === undefined) return;
    this.#set(ids);
    this.#cancel?.();
    if (ids.length === 0 && ![...servers.values()].some(hasJustLeft)) return;
    // If a reading fails, no task is busy: a proxy that has ended, or hangs, finishes no request.
    this.#cancel = this.#clock.timer(readEveryMs, () => void this.follow(socket).catch(() => this.#set([])));
  }

  #set(ids: readonly string[]): void {
    if (ids.join() === this.ids.join()) return;
    this.ids = ids;
    this.changed.emit();
  }
}

function hasJustLeft({ isEnabled, seconds }: ObservedServer): boolean {
  return !isEnabled && seconds <= connectSeconds;
}
