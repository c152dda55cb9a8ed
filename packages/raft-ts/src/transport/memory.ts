/**
 * A transport inside one process, for tests and the simulator. The network is a function, which may
 * deliver a parcel now, later, twice or never. Messages travel encoded, which tests the codec as
 * well.
 */
import { decodeBatch, encodeBatch } from '../codec/message.ts';
import type { InstallSnapshot, Message, NodeId } from '../core/types.ts';
import type { Runtime, Transport } from '../ports.ts';
import type { SnapshotHandler } from './memory-snapshot.ts';
import { OutgoingSnapshot } from './memory-snapshot.ts';
import type { Network, Parcel } from './parcel.ts';

export type { Network, Parcel } from './parcel.ts';

/** One node's end of a `MemoryBus`. */
export class MemoryTransport implements Transport {
  readonly id: NodeId;
  readonly #bus: MemoryBus;
  #peers: ReadonlyMap<NodeId, string> = new Map();
  #messages: (messages: readonly Message[]) => void = () => {};
  #unreachable: (id: NodeId) => void = () => {};
  #snapshot: SnapshotHandler = () => Promise.reject(new Error('no node receives snapshots here'));
  #closed = false;

  constructor(bus: MemoryBus, id: NodeId) {
    this.#bus = bus;
    this.id = id;
  }

  get peers(): ReadonlyMap<NodeId, string> {
    return this.#peers;
  }

  send(to: NodeId, batch: readonly Message[]): void {
    if (this.#closed || batch.length === 0) return;
    const encoded = encodeBatch(batch);
    const deliver = () => this.#bus.find(to)?.receive(decodeBatch(encoded));
    const parcel: Parcel = { from: this.id, to, kind: 'messages', bytes: encoded.length, messages: batch, deliver };
    if (!this.#bus.network(parcel)) this.#unreachable(to);
  }

  async sendSnapshot(message: InstallSnapshot, chunks: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void> {
    if (this.#closed) throw new Error('Cannot send snapshot: the transport is closed');
    const way = { network: this.#bus.network, sender: this, find: () => this.#bus.find(message.to) };
    await new OutgoingSnapshot(message, chunks, way).run(signal);
  }

  receive(messages: readonly Message[]): void {
    if (!this.#closed) this.#messages(messages);
  }

  get snapshotHandler(): SnapshotHandler | undefined {
    return this.#closed ? undefined : this.#snapshot;
  }

  setPeers(peers: ReadonlyMap<NodeId, string>): void {
    this.#peers = new Map(peers);
  }

  onMessages(handle: (messages: readonly Message[]) => void): void {
    this.#messages = handle;
  }

  onUnreachable(handle: (id: NodeId) => void): void {
    this.#unreachable = handle;
  }

  onSnapshot(handle: SnapshotHandler): void {
    this.#snapshot = handle;
  }

  close(): Promise<void> {
    this.#closed = true;
    return Promise.resolve();
  }
}

/** Connects nodes through `network`. A node's newest transport replaces its earlier one. */
export class MemoryBus {
  readonly network: Network;
  readonly #transports = new Map<NodeId, MemoryTransport>();

  constructor(network: Network) {
    this.network = network;
  }

  /** Creates a transport for the node, and closes the node's earlier transport. */
  join(id: NodeId): MemoryTransport {
    void this.#transports.get(id)?.close();
    const transport = new MemoryTransport(this, id);
    this.#transports.set(id, transport);
    return transport;
  }

  /** Removes a node. Parcels in transfer to it are lost. */
  leave(id: NodeId): void {
    void this.#transports.get(id)?.close();
    this.#transports.delete(id);
  }

  /** Returns the node's transport, if the node is on the bus. */
  find(id: NodeId): MemoryTransport | undefined {
    return this.#transports.get(id);
  }
}

/** Returns a perfect network: everything arrives in order, one turn of the event loop later. */
export function instantNetwork(runtime: Runtime): Network {
  return (parcel) => {
    runtime.defer(() => parcel.deliver());
    return true;
  };
}
