/**
 * The latest network state from the managers. A task waits here until this node has a subnet and
 * knows the task's networks and stack.
 */
import { ClusterError } from '../../lib/errors.ts';
import { Signal } from '../../lib/signal.ts';
import { emptyNetworkState, type NetworkState, type SelfRecord } from '../../model/networks/network.ts';
import type { SandboxRequest } from './network-driver.ts';

export class KnownState {
  readonly #changed = new Signal();
  readonly #waiting = new Map<string, AbortController>();
  #current: NetworkState = emptyNetworkState;

  get current(): NetworkState {
    return this.#current;
  }

  set(state: NetworkState): void {
    this.#current = state;
    this.#changed.notify();
  }

  /**
   * Waits until this node has a subnet and knows the task's networks and stack, and returns the
   * node's record.
   * Errors: `cancelled` when the signal aborts, and the reason that was passed to `cancel`.
   */
  async selfFor(request: SandboxRequest, signal: AbortSignal): Promise<SelfRecord> {
    const { taskId, attachments } = request;
    const cancelled = new AbortController();
    this.#waiting.set(taskId, cancelled);
    let self: SelfRecord | undefined;
    const isKnown = () => {
      ({ self } = this.#current);
      const hasNetworks = attachments.every(({ networkId }) => this.#current.networks.has(networkId));
      return self !== undefined && hasNetworks && !mayMistakeNames(this.#current, request);
    };
    try {
      await this.#changed.until(isKnown, AbortSignal.any([signal, cancelled.signal]));
    } catch (cause) {
      throw cancelled.signal.aborted ? cause : unwanted(cause);
    } finally {
      this.#waiting.delete(taskId);
    }
    if (self === undefined) throw new ClusterError('internal', 'a task stopped waiting too early');
    return self;
  }

  cancel(taskId: string, reason: ClusterError): void {
    this.#waiting.get(taskId)?.abort(reason);
  }

  cancelAll(reason: ClusterError): void {
    for (const waiting of this.#waiting.values()) waiting.abort(reason);
  }
}

/**
 * Whether the task's first query could lead to another stack. Only its record tells DNS its stack,
 * and the assignment can overtake that record.
 */
function mayMistakeNames({ tasks, services }: NetworkState, { taskId, attachments }: SandboxRequest): boolean {
  if (attachments.length === 0 || tasks.has(taskId)) return false;
  const networkIds = new Set(attachments.map(({ networkId }) => networkId));
  return services
    .values()
    .some(({ stack, networks }) => stack !== undefined && networks.some(({ networkId }) => networkIds.has(networkId)));
}

export function unwanted(cause: unknown): ClusterError {
  return new ClusterError('cancelled', 'the task no longer wants its network', { cause });
}
