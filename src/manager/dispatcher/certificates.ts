import type { Cancel, Clock } from '../../lib/clock.ts';
import type { DesiredCertificate } from '../../model/messages/assignment.ts';
import type { NodeCertificate } from '../../model/objects.ts';

export interface CertificatesOptions {
  readonly clock: Clock;
  readonly desired: () => DesiredCertificate | undefined;
  readonly send: (nodeId: string, desired: DesiredCertificate) => void;
}

const batchMax = 30;
const batchMs = 1_000;

/**
 * Asks nodes to renew their certificates, a few at a time: a large cluster that renewed at once
 * would delay its heartbeats.
 */
export class Certificates {
  readonly #options: CertificatesOptions;
  readonly #waiting = new Set<string>();
  #cancel: Cancel | undefined;

  constructor(options: CertificatesOptions) {
    this.#options = options;
  }

  /**
   * Asks a node that has registered to renew its certificate, if the issuer or the trusted roots
   * are outdated. `shown` is the node's certificate, if it has described one.
   */
  registered(nodeId: string, shown: NodeCertificate | undefined): void {
    const desired = shown && this.#options.desired();
    if (desired === undefined) return;
    if (shown?.issuerKey !== desired.issuerKey || shown.trustRoot !== desired.trustRoot) this.changed([nodeId]);
  }

  /** Queues nodes that may need another certificate. */
  changed(nodeIds: Iterable<string>): void {
    for (const nodeId of nodeIds) this.#waiting.add(nodeId);
    this.#cancel ??= this.#options.clock.timer(0, () => this.#sendSome());
  }

  clear(): void {
    this.#waiting.clear();
    this.#cancel?.();
    this.#cancel = undefined;
  }

  #sendSome(): void {
    const { clock, desired, send } = this.#options;
    const certificate = desired();
    const nodeIds = [...this.#waiting].slice(0, batchMax);
    for (const nodeId of nodeIds) {
      this.#waiting.delete(nodeId);
      if (certificate !== undefined) send(nodeId, certificate);
    }
    // Pause after the last batch too, in case more nodes are queued right away.
    this.#cancel = nodeIds.length === 0 ? undefined : clock.timer(batchMs, () => this.#sendSome());
  }
}
