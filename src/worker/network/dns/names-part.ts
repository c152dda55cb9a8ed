/**
 * Keeps the DNS process running. It starts one for the node's first network or container, takes
 * over the one that an earlier daemon left, and replaces one that crashed, hangs or has another
 * version. It sends changes to the process. Nothing here answers a query.
 */
import { rmSync } from 'node:fs';
import { Backoff } from '../../../lib/backoff.ts';
import { type Cancel, type Clock, sleep } from '../../../lib/clock.ts';
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import { version as programVersion } from '../../../lib/installation.ts';
import type { Log } from '../../../lib/log.ts';
import type { Random } from '../../../lib/random.ts';
import { SerialQueue } from '../../../lib/serial-queue.ts';
import type { NetworkProblem } from '../../../model/objects.ts';
import { dnsPort, gatewayAddress } from '../host/names.ts';
import {
  allFailed,
  type Desired,
  type DriverPart,
  type Failures,
  type SandboxRecord,
  type SyncOptions,
} from '../parts.ts';
import { Link } from './link.ts';
import { type Listen, protocolVersion } from './protocol.ts';
import { Deriver, type NameRecords } from './records.ts';
import { defaultCommand, killStale, type NamesPaths, namesPaths, startProcess } from './spawn.ts';

export interface NamesPartOptions {
  /** The directory of the process's socket, pid file and log. */
  readonly stateDir: string;
  /**
   * The command that starts the process; `--socket PATH --pid-file PATH` is added. Default:
   * `tscluster names` of this installation.
   */
  readonly command?: readonly string[];
  /** This program's version. A process of another version is replaced. */
  readonly version?: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Called when a problem that `sync` reported is over. */
  readonly again?: () => void;
}

/** How long a change waits for a process that does not start, before that is reported. */
const patienceMs = 5_000;
/** After this much uptime, a process that exits is restarted without back-off. */
const steadyMs = 30_000;

interface Wanted {
  readonly records: NameRecords;
  readonly listen: Listen | undefined;
}

export function createNamesPart(options: NamesPartOptions): DriverPart {
  return new NamesPart(options);
}

class NamesPart implements DriverPart {
  readonly #options: NamesPartOptions;
  readonly #paths: NamesPaths;
  readonly #version: string;
  #deriver = new Deriver();
  #wanted: Wanted | undefined;
  #link: Link | undefined;
  #linkedAt = 0;
  readonly #backoff: Backoff;
  /** Whether the last `sync` reported a problem, which a successful repair must clear. */
  #reported = false;
  #cancelRepair: Cancel = () => {};
  readonly #queue = new SerialQueue();
  #closed = false;

  constructor(options: NamesPartOptions) {
    this.#options = options;
    this.#paths = namesPaths(options.stateDir);
    this.#backoff = new Backoff({ firstMs: 100, maxMs: 10_000, random: options.random });
    this.#version = options.version ?? programVersion;
  }

  /**
   * Sends the records with the new sandboxes to the DNS process. A failure fails only containers on
   * networks. The others start, and `sync` reports the failure.
   */
  async wire(sandboxes: readonly SandboxRecord[], desired: Desired): Promise<Failures> {
    const onNetworks = sandboxes.filter(({ attachments }) => attachments.length > 0);
    try {
      const problem = await this.#reconcile(desired);
      return problem === undefined ? new Map() : allFailed(onNetworks, new ClusterError('unavailable', problem));
    } catch (error) {
      return allFailed(onNetworks, error);
    }
  }

  async unwire(sandbox: SandboxRecord, desired: Desired): Promise<void> {
    const sandboxes = new Map(desired.sandboxes);
    sandboxes.delete(sandbox.taskId);
    // Do not start a process just for a removal: the next one gets the full state anyway.
    this.#want({ ...desired, sandboxes });
    await this.#queue.run(() => this.#sendLinked());
  }

  async sync(desired: Desired, _how?: SyncOptions): Promise<readonly NetworkProblem[]> {
    const problem = await this.#reconcile(desired).catch((error: unknown) => messageOf(error));
    this.#reported = problem !== undefined;
    return problem === undefined ? [] : [{ message: problem.slice(0, 500) }];
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#cancelRepair();
    await this.#queue.idle();
    this.#link?.close();
    this.#link = undefined;
  }

  async destroy(): Promise<void> {
    this.#cancelRepair();
    this.#wanted = undefined;
    await this.#queue.run(async () => {
      this.#deriver = new Deriver();
      const link = this.#link ?? (await Link.open(this.#paths.socket, this.#options.clock).catch(() => undefined));
      this.#link = undefined;
      await link?.end().catch(() => link.close());
      killStale(this.#paths);
      for (const path of [this.#paths.socket, this.#paths.pid, this.#paths.log]) rmSync(path, { force: true });
    });
  }

  #want(desired: Desired): Wanted {
    const { self } = desired.state;
    const listen = self === undefined ? undefined : { address: gatewayAddress(self.gatewaySubnet), port: dnsPort };
    this.#wanted = { records: this.#deriver.records(desired), listen };
    return this.#wanted;
  }

  /**
   * Sends the desired records and returns the process's problem, if any. Throws if a process is
   * needed and none can be started.
   */
  #reconcile(desired: Desired): Promise<string | undefined> {
    const { records } = this.#want(desired);
    if (this.#closed) return Promise.resolve(undefined);
    if (records.askers.size === 0 && this.#link === undefined) {
      // Start the process as soon as a network is known, so that the first container need not wait.
      if (records.networks.size > 0 && this.#backoff.failures === 0) this.#repairLater(0);
      return Promise.resolve(undefined);
    }
    this.#cancelRepair();
    return this.#queue.run(() => this.#sendUntil(this.#options.clock.monotonic() + patienceMs));
  }

  async #sendUntil(endMs: number): Promise<string | undefined> {
    const { clock } = this.#options;
    for (;;) {
      try {
        return await this.#send();
      } catch (error) {
        const waitMs = this.#failed(error);
        if (this.#closed || clock.monotonic() + waitMs > endMs) {
          this.#repairLater(waitMs);
          throw error;
        }
        await sleep(clock, waitMs);
      }
    }
  }

  async #send(): Promise<string | undefined> {
    const wanted = this.#wanted;
    if (wanted === undefined) return undefined;
    const link = this.#link ?? (await this.#connect());
    const problem = await link.send(wanted.records, wanted.listen);
    if (this.#options.clock.monotonic() - this.#linkedAt > steadyMs) this.#backoff.reset();
    return problem;
  }

  async #sendLinked(): Promise<void> {
    if (this.#link === undefined) return;
    try {
      await this.#send();
    } catch (error) {
      this.#repairLater(this.#failed(error));
    }
  }

  /** Drops the connection after an error. Returns the delay before the next attempt. */
  #failed(error: unknown): number {
    this.#options.log.warn('the DNS process', { error: messageOf(error) });
    this.#link?.close();
    this.#link = undefined;
    return this.#backoff.nextMs();
  }

  #onLost(link: Link): void {
    if (this.#link !== link) return;
    this.#link = undefined;
    const { clock, log } = this.#options;
    if (this.#closed || this.#wanted === undefined) return;
    log.warn('the DNS process ended: it is started again', { pid: link.hello.pid });
    if (clock.monotonic() - this.#linkedAt > steadyMs) this.#backoff.reset();
    const isFirst = this.#backoff.failures === 0;
    const waitMs = this.#backoff.nextMs();
    this.#repairLater(isFirst ? 0 : waitMs);
  }

  #repairLater(waitMs: number): void {
    this.#cancelRepair();
    if (this.#closed) return;
    this.#cancelRepair = this.#options.clock.timer(waitMs, () => void this.#queue.run(() => this.#repair()));
  }

  async #repair(): Promise<void> {
    if (this.#closed || this.#wanted === undefined || this.#link !== undefined) return;
    try {
      await this.#send();
      if (this.#reported) this.#options.again?.();
    } catch (error) {
      this.#repairLater(this.#failed(error));
    }
  }

  async #connect(): Promise<Link> {
    const link = (await this.#adopt()) ?? (await this.#start());
    this.#link = link;
    this.#linkedAt = this.#options.clock.monotonic();
    link.watch({
      onLost: () => this.#onLost(link),
      onHung: () => {
        this.#options.log.warn('the DNS process does not answer: it is killed', { pid: link.hello.pid });
        killStale(this.#paths);
      },
      onListening: () => this.#options.again?.(),
    });
    return link;
  }

  /**
   * Connects to the running process. Returns undefined if none runs, or if it has another version.
   */
  async #adopt(): Promise<Link | undefined> {
    const { clock, log } = this.#options;
    const link = await Link.open(this.#paths.socket, clock).catch(() => undefined);
    if (link === undefined) return undefined;
    const { protocol, version, pid } = link.hello;
    if (protocol === protocolVersion && version === this.#version) {
      log.info('names are answered by the process of an earlier daemon', { pid });
      return link;
    }
    log.info('replacing the DNS process of another version', { pid, version });
    link.close(); // it keeps answering until its successor has loaded and ends it
    return undefined;
  }

  async #start(): Promise<Link> {
    const { clock, command = defaultCommand(), log } = this.#options;
    await startProcess(command, this.#paths, clock);
    const link = await Link.open(this.#paths.socket, clock);
    log.info('names are answered by a process of their own', { pid: link.hello.pid });
    return link;
  }
}
