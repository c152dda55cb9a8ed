/**
 * The simulated network: partitions and latency, and the streams and calls subject to them. They
 * fail as those of `src/rpc` do: only `unavailable` says that a request never left, and a server
 * cannot rely on an error to tell it that its client has failed.
 */
import type { Clock } from '../../src/lib/clock.ts';
import { ClusterError, outcomeUnknown } from '../../src/lib/errors.ts';
import { between, type Random } from '../../src/lib/random.ts';
import type { Duplex } from '../../src/lib/stream.ts';
import { type MemoryDuplexPair, memoryDuplex } from '../../src/lib/testing/memory-duplex.ts';
import type { ProcessClock } from './process-clock.ts';

interface Connection {
  readonly from: string;
  readonly to: string;
  readonly pair: Pick<MemoryDuplexPair<unknown, unknown>, 'cut' | 'stall'>;
  openEnds: number;
  /** The process at one end died. The other end notices as soon as the hosts are connected. */
  dead: boolean;
}

interface Call {
  readonly from: string;
  readonly to: string;
  readonly fail: (error: Error) => void;
}

const callLimitMs = 10_000;

export class SimNetwork {
  readonly #clock: Clock;
  readonly #random: Random;
  /** Cut cables and hosts without power. */
  readonly #cut = new Set<string>();
  readonly #down = new Set<string>();
  /** Pairs that do not hear each other, `a|b` in both orders. */
  readonly #split = new Set<string>();
  readonly #slow = new Set<string>();
  #connections: Connection[] = [];
  readonly #calls = new Set<Call>();
  readonly #bootedAt = new Map<string, number>();
  #failedClients = 0;

  /** The maximum one-way latency. */
  readonly #latencyMaxMs: number;

  constructor(clock: Clock, random: Random, latencyMaxMs: number) {
    this.#clock = clock;
    this.#random = random;
    this.#latencyMaxMs = latencyMaxMs;
  }

  reaches(a: string, b: string): boolean {
    if (a === b) return true;
    const blocked = [this.#cut, this.#down].some((hosts) => hosts.has(a) || hosts.has(b));
    return !blocked && !this.#split.has(`${a}|${b}`);
  }

  /** Nothing is wrong anywhere. */
  get healthy(): boolean {
    return this.#cut.size + this.#down.size + this.#split.size + this.#slow.size === 0;
  }

  /** One way, ms. */
  delay(a: string, b: string): number {
    if (a === b) return 0;
    const slow = this.#slow.has(a) || this.#slow.has(b);
    return slow ? between(this.#random, 20, 300) : between(this.#random, 0, this.#latencyMaxMs);
  }

  cut(host: string): void {
    this.#cut.add(host);
    this.#update();
  }

  heal(host: string): void {
    this.#cut.delete(host);
    this.#update();
  }

  split(a: string, b: string): void {
    this.#split.add(`${a}|${b}`).add(`${b}|${a}`);
    this.#update();
  }

  join(a: string, b: string): void {
    this.#split.delete(`${a}|${b}`);
    this.#split.delete(`${b}|${a}`);
    this.#update();
  }

  slow(host: string, slow: boolean): void {
    if (slow) this.#slow.add(host);
    else this.#slow.delete(host);
  }

  /** Power is back, or was never off. */
  boot(host: string): void {
    if (this.#down.delete(host)) this.#bootedAt.set(host, this.#clock.monotonic());
    this.#update();
  }

  getBootTime(host: string): number {
    return this.#bootedAt.get(host) ?? 0;
  }

  healAll(): void {
    this.#cut.clear();
    this.#split.clear();
    this.#slow.clear();
    this.#update();
  }

  /**
   * A stream to a service of another host: `accept` gets the far end and the clock of the process
   * that serves it, unless no process listens.
   */
  open<Out, In>(
    caller: ProcessClock,
    to: string,
    accept: (wrap: (server: ProcessClock) => Duplex<In, Out>) => boolean,
  ): Duplex<Out, In> {
    const from = caller.host;
    const pair = memoryDuplex<Out, In>(this.#clock, { delayMs: () => this.delay(from, to) });
    const connection: Connection = { from, to, pair, openEnds: 2, dead: false };
    this.#connections.push(connection);
    pair.stall(!this.reaches(from, to));
    const closed = () => {
      connection.openEnds -= 1;
      if (connection.openEnds === 0) this.#connections = this.#connections.filter((one) => one !== connection);
    };
    const near = new GuardedDuplex(pair.left, caller, closed);
    this.#clock.timer(this.delay(from, to), () => {
      const wrap = (server: ProcessClock) =>
        new GuardedDuplex(pair.right, server, closed, () => this.#blurFailure(from));
      if (this.reaches(from, to) && accept(wrap)) return;
      pair.cut(new ClusterError('unavailable', `${to} cannot be reached`));
      connection.openEnds = 1;
      closed();
    });
    return near;
  }

  /** Returns what a server sees of a client that has died or cancelled: mostly a clean end. */
  #blurFailure(client: string): Error | undefined {
    return ++this.#failedClients % 3 === 0 ? new ClusterError('unavailable', `${client} closed the stream`) : undefined;
  }

  /**
   * A unary call. It times out if the link is cut meanwhile. `find` returns undefined if no process
   * listens.
   */
  call<T>(
    caller: ProcessClock,
    to: string,
    find: () => { readonly clock: ProcessClock; readonly run: () => Promise<T> } | undefined,
  ): Promise<T> {
    const from = caller.host;
    return new Promise((resolve, reject) => {
      const finish = (settle: () => void) => {
        cancel();
        if (this.#calls.delete(call)) settle();
      };
      const call: Call = { from, to, fail: (error) => finish(() => caller.enter(() => reject(error))) };
      const cancel = caller.timer(callLimitMs, () => call.fail(outcomeUnknown(`${to} did not answer in time`)));
      this.#calls.add(call);
      const back = (settle: () => void) => {
        this.#clock.timer(this.delay(to, from), () => this.reaches(from, to) && finish(() => caller.enter(settle)));
      };
      this.#clock.timer(this.delay(from, to), () => {
        if (!this.reaches(from, to)) return;
        const server = find();
        if (server === undefined) return back(() => reject(new ClusterError('unavailable', `${to} cannot be reached`)));
        server.clock.enter(() => {
          server.run().then(
            (value) => back(() => resolve(copy(value))),
            (error) => back(() => reject(error)),
          );
        });
      });
    });
  }

  /** The host's process died: the kernel resets its connections to reachable peers. */
  reset(host: string): void {
    for (const connection of this.#connections) {
      if (connection.from === host || connection.to === host) connection.dead = true;
    }
    for (const call of [...this.#calls]) {
      if (call.from === host) this.#calls.delete(call);
      else if (call.to === host && this.reaches(call.from, host)) call.fail(makeGoneError(host));
    }
    this.#update();
  }

  /** Power loss: peers are not notified. */
  powerOff(host: string): void {
    this.#down.add(host);
    this.reset(host);
  }

  #update(): void {
    for (const { from, to, pair, dead } of this.#connections) {
      const open = this.reaches(from, to);
      if (open && dead) pair.cut(makeGoneError(to));
      else pair.stall(!open);
    }
    this.#connections = this.#connections.filter(({ from, to, dead }) => !(dead && this.reaches(from, to)));
  }
}

function makeGoneError(server: string): ClusterError {
  return outcomeUnknown(`${server} went away before it answered`);
}

/** Messages are serialised, so the two ends share no objects. */
export function copy<T>(value: T): T {
  if ((value as { bytes?: unknown } | undefined)?.bytes instanceof Uint8Array) return structuredClone(value);
  return value === undefined ? value : (JSON.parse(JSON.stringify(value)) as T);
}

/** One end of a stream as its process has it: silent once that process is dead. */
class GuardedDuplex<Out, In> implements Duplex<Out, In> {
  readonly #inner: Duplex<Out, In>;
  readonly #process: ProcessClock;
  #outcome: { readonly error: Error | undefined } | undefined;
  #handle: ((error: Error | undefined) => void) | undefined;
  #ownError: Error | undefined;

  /** `perceive` returns what this end sees of an error that is not its own. */
  constructor(
    inner: Duplex<Out, In>,
    process: ProcessClock,
    closed: () => void,
    perceive = (error: Error): Error | undefined => error,
  ) {
    this.#inner = inner;
    this.#process = process;
    inner.onClose((error) => {
      closed();
      this.#outcome = { error: error === undefined || error === this.#ownError ? error : perceive(error) };
      this.#process.enter(() => this.#tell());
    });
  }

  send(message: Out): boolean {
    return this.#process.alive && this.#inner.send(message);
  }

  onMessage(handle: (message: In) => void): void {
    this.#inner.onMessage((message) => this.#process.enter(() => handle(message)));
  }

  onClose(handle: (error: Error | undefined) => void): void {
    this.#handle = handle;
    if (this.#outcome !== undefined) this.#process.defer(() => this.#tell());
  }

  close(error?: Error): void {
    this.#ownError ??= error;
    if (this.#process.alive) this.#inner.close(error);
  }

  #tell(): void {
    const handle = this.#handle;
    if (handle === undefined || this.#outcome === undefined || !this.#process.alive) return;
    this.#handle = undefined;
    handle(this.#outcome.error);
  }
}
