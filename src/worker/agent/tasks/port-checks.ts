/**
 * Finds out which routed ports of a running task accept connections. The task's own node checks, so
 * that a fault of a proxy, or of the path to it, fails no release.
 */
import { type Clock, sleep } from '../../../lib/clock.ts';
import type { AssignedTask } from '../../../model/messages/assignment.ts';
import { listRoutedPorts } from '../../../model/routes/routing.ts';
import { type Listener, listenersMax, type RoutedPorts } from '../../../model/task.ts';
import type { NetworkDriver, PortState } from '../../network/network-driver.ts';
import type { NodeNetworks } from '../node-networks.ts';
import type { ObservedStatus } from './observed-status.ts';

export interface PortChecksOptions {
  readonly clock: Clock;
  readonly check: (address: string, port: number) => Promise<PortState>;
  readonly readListeners: NetworkDriver['readListeners'];
  readonly networks: () => Pick<NodeNetworks, 'latest' | 'changed'>;
}

/** While a port is closed, the pause doubles from `first` to `closed`. */
const pauseMs = { first: 100, closed: 1_000, settled: 5_000 };
/**
 * A result other than `open` counts only after this many in a row, so that a busy moment changes
 * nothing.
 */
const repeatsMin = 3;
/**
 * The most changes of listeners that are reported while a port is closed. Each change is a write of
 * Raft, and a program may open new ports all the time.
 */
const listenerChangesMax = 10;

interface Finding {
  readonly state: PortState;
  /** How many checks in a row have contradicted `state`. */
  readonly doubts: number;
}

export class PortChecks {
  readonly #options: PortChecksOptions;

  constructor(options: PortChecksOptions) {
    this.#options = options;
  }

  /**
   * Returns what is assumed before the first check: that all routed ports are closed. This also
   * tells the leader that checks will follow.
   */
  assume({ serviceLabels }: AssignedTask): RoutedPorts | undefined {
    const closed = listRoutedPorts({ Labels: serviceLabels });
    return closed.length === 0 ? undefined : { open: [], closed };
  }

  /** Keeps the status up to date until `signal` aborts. Routes change while a task runs. */
  async watch({ id, serviceId }: AssignedTask, status: ObservedStatus, signal: AbortSignal): Promise<void> {
    const { clock, networks } = this.#options;
    let findings = readFindings(status.current.routed);
    let listenerChanges = 0;
    for (let closedMs = pauseMs.first; !signal.aborted; closedMs = Math.min(2 * closedMs, pauseMs.closed)) {
      const { latest, changed } = networks();
      const ofService = latest?.state.services.get(serviceId)?.routedPorts;
      const ports = ofService && (latest?.state.tasks.get(id)?.ownPorts?.routedPorts ?? ofService);
      const address = status.current.container?.gateway;
      if (ports === undefined || address === undefined) {
        // Without records, what an earlier agent has found still holds.
        if (latest !== undefined) status.setRouted(undefined);
        await changed.next(signal);
        continue;
      }
      // The listeners are read before the check, so that a port which has just opened is not named
      // as the wrong one.
      const known = status.current.listeners ?? [];
      const isDue = closedMs === pauseMs.closed && listenerChanges < listenerChangesMax;
      const listeners = isDue ? await this.#findListeners(status, listPorts(findings, 'closed')) : known;
      if (JSON.stringify(listeners) !== JSON.stringify(known)) listenerChanges++;
      findings = await this.#checkAll(address, ports, findings);
      if (signal.aborted) return;
      const closed = listPorts(findings, 'closed');
      if (closed.length === 0) listenerChanges = 0;
      status.setRouted({ open: listPorts(findings, 'open'), closed }, closed.length > 0 ? listeners : []);
      await sleep(clock, closed.length > 0 ? closedMs : pauseMs.settled, signal).catch(() => {});
    }
  }

  async #findListeners({ current }: ObservedStatus, closed: readonly number[]): Promise<readonly Listener[]> {
    if (closed.length === 0 || current.container === undefined) return [];
    return pickListeners((await this.#options.readListeners?.(current.container.pid)) ?? [], closed);
  }

  async #checkAll(address: string, ports: readonly number[], before: Findings): Promise<Findings> {
    const check = async (port: number): Promise<[number, Finding]> => [
      port,
      weigh(before.get(port), await this.#options.check(address, port)),
    ];
    return new Map(await Promise.all(ports.map(check)));
  }
}

/** Picks the listeners for a report, which has room for few. Those on a closed port come first. */
export function pickListeners(all: readonly Listener[], closed: readonly number[]): readonly Listener[] {
  const rank = ({ port }: Listener): number => (closed.includes(port) ? 0 : port);
  return all.toSorted((one, other) => rank(one) - rank(other)).slice(0, listenersMax);
}

type Findings = ReadonlyMap<number, Finding>;

function readFindings(routed: RoutedPorts | undefined): Findings {
  const states = ['open', 'closed'] as const;
  return new Map(
    states.flatMap((state) => (routed?.[state] ?? []).map((port) => [port, { state, doubts: 0 }] as const)),
  );
}

function listPorts(findings: Findings, wanted: PortState): readonly number[] {
  return [...findings].flatMap(([port, { state }]) => (state === wanted ? port : []));
}

function weigh(known: Finding | undefined, state: PortState): Finding {
  if (known === undefined || state === known.state || state === 'open' || known.doubts + 1 >= repeatsMin)
    return { state, doubts: 0 };
  return { state: known.state, doubts: known.doubts + 1 };
}
