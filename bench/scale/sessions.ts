import { realClock } from '../../src/lib/real.ts';
import type { AgentMessage, ManagerMessage } from '../../src/model/messages/assignment.ts';
import type { ManagerService } from '../../src/rpc/port.ts';
import { Link, Outbox, type Parcel } from './link.ts';

const parcelsPerTurn = 50;

/** The agents' streams to one manager. */
export class Sessions {
  /** How long a new stream keeps this process busy, as its handshake would on a slow machine. */
  registrationMs = 0;
  readonly #service: ManagerService;
  readonly #outbox: Outbox;
  readonly #links = new Map<number, Link<ManagerMessage, AgentMessage>>();
  readonly #registered = new Set<number>();
  readonly #inbox: Parcel[] = [];

  constructor(service: ManagerService, send: (parcels: readonly Parcel[]) => void) {
    this.#service = service;
    this.#outbox = new Outbox(send);
  }

  /** How many agents have been welcomed and are still there. */
  get registered(): number {
    return this.#registered.size;
  }

  arrive(parcels: readonly Parcel[]): void {
    this.#inbox.push(...parcels);
    if (this.#inbox.length === parcels.length) this.#read();
  }

  /** Simulates the loss of this host: the agents notice, but the manager is not notified. */
  cut(): void {
    for (const stream of this.#links.keys()) this.#outbox.post({ kind: 'close', stream });
    this.#links.clear();
    this.#registered.clear();
  }

  /** Reads a few messages at a time, as with separate connections. */
  #read(): void {
    for (const parcel of this.#inbox.splice(0, this.registrationMs > 0 ? 2 : parcelsPerTurn)) this.#hear(parcel);
    if (this.#inbox.length > 0) realClock.defer(() => this.#read());
  }

  #hear(parcel: Parcel): void {
    if (parcel.kind === 'open') return this.#accept(parcel.stream, parcel.nodeId);
    const link = this.#links.get(parcel.stream);
    if (parcel.kind === 'data') link?.arrived(parcel.bytes);
    else link?.closed();
  }

  #accept(stream: number, nodeId: string): void {
    for (const end = realClock.monotonic() + this.registrationMs; realClock.monotonic() < end;);
    const link = new Link<ManagerMessage, AgentMessage>(stream, (parcel) => {
      if (!this.#links.has(stream)) return;
      if (parcel.kind === 'close') this.#forget(stream);
      this.#outbox.post(parcel);
    });
    this.#links.set(stream, link);
    const duplex = {
      send: (message: ManagerMessage) => {
        if (message.kind === 'welcome') this.#registered.add(stream);
        if (message.kind !== 'network') return link.send(message);
        // Each node gets the records of all others, and the fake agents ignore them. In the one
        // pipe that stands for all connections they would hold other nodes' welcomes up for
        // seconds. The manager still pays for encoding them.
        return Buffer.from(JSON.stringify(message)).length > 0;
      },
      onMessage: (handle: (message: AgentMessage) => void) => link.onMessage(handle),
      onClose: (handle: (error: Error | undefined) => void) =>
        link.onClose((error) => {
          this.#forget(stream);
          handle(error);
        }),
      close: () => link.close(),
    };
    this.#service.session(duplex, { nodeId, role: 'worker', clusterId: 'scale' }, '10.0.0.1:4000');
  }

  #forget(stream: number): void {
    this.#links.delete(stream);
    this.#registered.delete(stream);
  }
}
