/**
 * Listening sockets that reserve published ports. Address translation would take a port from a
 * local program without an error, so the port is bound first. No connection reaches these sockets:
 * the tables forward or refuse it before.
 */
import { Backoff } from '../../../lib/backoff.ts';
import type { Clock } from '../../../lib/clock.ts';
import { defined } from '../../../lib/defined.ts';
import { messageOf } from '../../../lib/errors.ts';
import { bindingKey, claimKey, type PortBinding } from './port-binding.ts';
import { type Release, reservePort } from './reserve-port.ts';

export interface Wanted extends PortBinding {
  /** `service ID` or `task ID`. */
  readonly owner: string;
  /** The owner's display name: `service web`. Default: `owner`. */
  readonly label?: string;
  /** Fail if `hostIp` is not local. By default such a port is accepted without a socket. */
  readonly mustBeHere?: boolean;
}

/** Names the program that has the port, from the system's error. */
type Describe = (wanted: Wanted, error: string) => Promise<string>;

const retryMs = { firstMs: 1_000, maxMs: 60_000 };

interface Reservation extends Wanted {
  /** Absent: there is no socket, because the address is not of this host. */
  readonly release?: Release;
}

interface Failed extends PortBinding {
  readonly reason: string;
  readonly retryAt: number;
  readonly backoff: Backoff;
}

export class Reservations {
  readonly #clock: Clock;
  readonly #describe: Describe;
  readonly #reserved = new Map<string, Reservation>();
  /** The failed claims, by `claimKey`, since several owners may claim the same port. */
  readonly #failed = new Map<string, Failed>();

  constructor(clock: Clock, describe: Describe) {
    this.#clock = clock;
    this.#describe = describe;
  }

  /**
   * Reserves a port. If the port is taken, returns who has it: another owner of ours, or a program.
   */
  async take(wanted: Wanted): Promise<string | undefined> {
    const key = bindingKey(wanted);
    const holder = this.#reserved.get(key) ?? this.#overlapping(wanted);
    if (holder !== undefined) return holder.owner === wanted.owner ? undefined : (holder.label ?? holder.owner);
    try {
      const release = await bind(wanted);
      this.#reserved.set(key, { ...wanted, ...defined({ release }) });
      this.#failed.delete(claimKey(wanted.owner, wanted));
      return undefined;
    } catch (error) {
      const message = messageOf(error);
      return message === notHere(wanted.hostIp) ? message : this.#describe(wanted, message);
    }
  }

  /** Like `take`, with exponential back-off after a failure. */
  async takeAgain(wanted: Wanted): Promise<string | undefined> {
    const key = claimKey(wanted.owner, wanted);
    const before = this.#failed.get(key);
    if (before !== undefined && this.#clock.monotonic() < before.retryAt) return before.reason;
    const reason = await this.take(wanted);
    if (reason === undefined) return undefined;
    const { protocol, port } = wanted;
    const backoff = before?.backoff ?? new Backoff(retryMs);
    this.#failed.set(key, { protocol, port, reason, backoff, retryAt: this.#clock.monotonic() + backoff.nextMs() });
    return reason;
  }

  /**
   * Transfers each port that its owner no longer claims to a new claimant, keeping the socket open.
   * If the bindings overlap but differ, the port is released instead. Unclaimed ports stay until
   * `keep`.
   */
  async handOver(claims: readonly Wanted[]): Promise<void> {
    const wanted = keysOf(claims);
    for (const [key, reservation] of [...this.#reserved]) {
      if (wanted.has(claimKey(reservation.owner, reservation))) continue;
      const others = claims.filter((claim) => overlap(claim, reservation));
      const next = others.find((claim) => bindingKey(claim) === key);
      if (others.length === 0) continue;
      if (next === undefined || reservation.release === undefined) await this.#free(key);
      else this.#reserved.set(key, { ...next, release: reservation.release });
      this.#forgetFailures(reservation);
    }
  }

  /** Frees all ports except those of `claims`. */
  async keep(claims: readonly Wanted[]): Promise<void> {
    const wanted = keysOf(claims);
    for (const key of [...this.#failed.keys()]) if (!wanted.has(key)) this.#failed.delete(key);
    for (const [key, reservation] of [...this.#reserved]) {
      if (!wanted.has(claimKey(reservation.owner, reservation))) await this.#free(key);
    }
  }

  async release(owner: string): Promise<void> {
    for (const [key, reservation] of [...this.#reserved]) if (reservation.owner === owner) await this.#free(key);
  }

  /**
   * Returns how long it is until a failed claim should be tried again, or undefined if none failed.
   */
  retryInMs(): number | undefined {
    const times = [...this.#failed.values()].map(({ retryAt }) => retryAt - this.#clock.monotonic());
    return times.length === 0 ? undefined : Math.max(0, Math.min(...times));
  }

  #overlapping(wanted: PortBinding): Reservation | undefined {
    return [...this.#reserved.values()].find((reservation) => overlap(reservation, wanted));
  }

  /**
   * Ends the back-off of the claims on a port. A claim that was refused because of the port's last
   * owner may succeed now.
   */
  #forgetFailures({ protocol, port }: PortBinding): void {
    for (const [key, failed] of this.#failed) {
      if (failed.protocol === protocol && failed.port === port) this.#failed.delete(key);
    }
  }

  async #free(key: string): Promise<void> {
    const reservation = this.#reserved.get(key);
    this.#reserved.delete(key);
    if (reservation !== undefined) this.#forgetFailures(reservation);
    await reservation?.release?.();
  }
}

function keysOf(claims: readonly Wanted[]): ReadonlySet<string> {
  return new Set(claims.map((claim) => claimKey(claim.owner, claim)));
}

function overlap(one: PortBinding, other: PortBinding): boolean {
  if (one.protocol !== other.protocol || one.port !== other.port) return false;
  return one.hostIp === undefined || other.hostIp === undefined || one.hostIp === other.hostIp;
}

function bind({ protocol, port, hostIp = '0.0.0.0', mustBeHere = false }: Wanted): Promise<Release | undefined> {
  const bound = reservePort(protocol, port, hostIp).then(({ release }) => release);
  return bound.catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'EADDRNOTAVAIL' && !mustBeHere) return undefined;
    if (error.code === 'EADDRNOTAVAIL') throw new Error(notHere(hostIp), { cause: error });
    throw error;
  });
}

export function notHere(hostIp: string | undefined): string {
  return `${hostIp} is not an address of this host`;
}
