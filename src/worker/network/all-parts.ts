/**
 * Runs all parts in the order of their dependencies. DNS and the proxy come last, because they lead
 * into the networks. A container's gateway link is made after its other links: the kernel numbers
 * links as they arrive, and programs announce the address of the first.
 */

import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import type { TunnelReport } from '../../model/networks/data-path.ts';
import type { NetworkProblem } from '../../model/objects.ts';
import type { RouteAnswers } from '../../model/routes/proxy.ts';
import type { Reach, RouteProxy } from './network-driver.ts';
import {
  allFailed,
  type Desired,
  type DriverPart,
  type Failures,
  type SandboxRecord,
  type TunnelPart,
  without,
} from './parts.ts';

export interface DriverParts {
  readonly host: DriverPart;
  readonly overlay: DriverPart;
  readonly names: DriverPart;
  readonly tunnel?: TunnelPart;
  readonly proxy?: DriverPart & RouteProxy & { answers(): Promise<RouteAnswers> };
  readonly challenges?: DriverPart;
}

export interface SyncOutcome {
  readonly problems: readonly NetworkProblem[];
  readonly needsRetry: boolean;
  /** Part of the data path still reflects an older state. */
  readonly isBehind: boolean;
  readonly tunnel: TunnelReport | undefined;
}

export class AllParts {
  readonly #namespaces: DriverPart;
  readonly #parts: DriverParts;
  readonly #log: Log;
  /**
   * Whether the tunnel's guards are missing. While they are, nothing that sends VXLAN may be made.
   */
  #isUnguarded = false;
  /**
   * Whether a sync has run with this node's own record. After a reboot, that first sync makes the
   * links of all sandboxes.
   */
  #hasSynced = false;

  constructor(namespaces: DriverPart, parts: DriverParts, log: Log) {
    this.#namespaces = namespaces;
    this.#parts = parts;
    this.#log = log;
  }

  async wire(records: readonly SandboxRecord[], desired: Desired): Promise<Failures> {
    if (this.#isUnguarded) return allFailed(records, unguarded());
    const unnamed = await this.#namespaces.wire(records, desired);
    const broken = records.filter(({ taskId }) => unnamed.has(taskId));
    const wirable = records.filter(({ taskId }) => !unnamed.has(taskId));
    if (wirable.length === 0) return unnamed;
    const { host, overlay, names } = this.#parts;
    const wanted = without(broken, desired);
    const wireLinks = async () => [await overlay.wire(wirable, wanted), await host.wire(wirable, wanted)];
    const [ofNames, ofLinks] = await Promise.all([names.wire(wirable, wanted), wireLinks()]);
    // If a task has several errors, the host's wins.
    return new Map([unnamed, ofNames, ...ofLinks].flatMap((failed) => [...failed]));
  }

  /** Publishes the host ports of an already wired sandbox. */
  publish(record: SandboxRecord, desired: Desired): Promise<Failures> {
    return this.#parts.host.wire([record], desired);
  }

  /** Tears the sandbox down in every part. Returns false if any part failed. */
  async unwire(record: SandboxRecord, desired: Desired): Promise<boolean> {
    let isDone = true;
    for (const part of this.#lastFirst()) {
      await part.unwire(record, desired).catch((error: unknown) => {
        this.#log.warn('taking away the network of a task', { task: record.taskId, error: messageOf(error) });
        isDone = false;
      });
    }
    return isDone;
  }

  async sync(desired: Desired, full: boolean): Promise<SyncOutcome> {
    const { host, overlay, names, proxy, challenges, tunnel } = this.#parts;
    const problems: NetworkProblem[] = [];
    let hasFailed = false;
    const attempt = async (what: string, part: Pick<DriverPart, 'sync'>) => {
      try {
        problems.push(...(await part.sync(desired, { full })));
        return true;
      } catch (error) {
        hasFailed = true;
        this.#log.warn(`bringing the ${what} up to date`, { error: messageOf(error) });
        problems.push({ message: `${what}: ${messageOf(error)}` });
        return false;
      }
    };
    await attempt('namespaces of tasks', this.#namespaces);
    const known = problems.length;
    this.#isUnguarded = tunnel !== undefined && !(await attempt('tunnel', { sync: () => tunnel.open(desired, full) }));
    const isBroken = problems.length > known;
    if (!this.#isUnguarded) {
      const overlays = attempt('overlay networks', overlay);
      // The first sync makes the overlay links before the gateway links. Later syncs do not wait
      // for the overlay networks, because they may have to repair the host's firewall.
      if (!this.#hasSynced) await overlays;
      await Promise.all([attempt("host's network", host), overlays]);
      this.#hasSynced ||= desired.state.self !== undefined;
    }
    // Encrypted networks leave the tunnel only once their IPsec is back.
    if (tunnel !== undefined && !hasFailed && overlay.isBehind !== true)
      await attempt('tunnel', { sync: () => tunnel.tidy(desired).then(() => []) });
    const report = tunnel?.report();
    const isStepTaken = !hasFailed && overlay.isBehind !== true;
    await Promise.all([attempt('names', names), proxy && attempt('routes', proxy)]);
    if (challenges !== undefined) await attempt('challenges of wildcards', challenges);
    const parts = this.#lastFirst();
    return {
      problems,
      tunnel: report && (isStepTaken ? report : { ...report, turn: 0 }),
      needsRetry: hasFailed || isBroken || parts.some(({ needsRetry }) => needsRetry === true),
      isBehind: hasFailed || parts.some(({ isBehind }) => isBehind === true),
    };
  }

  get routeProxy(): RouteProxy | undefined {
    return this.#parts.proxy;
  }

  async reach(): Promise<Reach> {
    return this.#parts.tunnel?.reach() ?? 'nothing';
  }

  async routeAnswers(): Promise<RouteAnswers> {
    return this.#parts.proxy?.answers() ?? {};
  }

  async close(): Promise<void> {
    const { host, overlay, names, proxy, challenges, tunnel } = this.#parts;
    for (const part of [host, overlay, names, proxy, challenges, tunnel]) await part?.close();
  }

  async destroy(): Promise<void> {
    for (const part of this.#lastFirst()) await part.destroy();
    await this.#parts.tunnel?.destroy();
    this.#isUnguarded = false;
  }

  #lastFirst(): readonly DriverPart[] {
    const { host, overlay, names, proxy, challenges } = this.#parts;
    return [challenges, proxy, names, overlay, host, this.#namespaces].filter((part) => part !== undefined);
  }
}

function unguarded(): ClusterError {
  const message =
    'the rules of the tunnel could not be written, so packets might leave in clear: see "tscluster node ls"';
  return new ClusterError('unavailable', message);
}
