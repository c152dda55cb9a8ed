/**
 * Tries the way that the traffic is about to take. Every node sends packets to the VXLAN port of
 * every other. VXLAN discards them, but before that a rule notes their senders in a set.
 */
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import type { Cancel, Clock } from '../../../lib/clock.ts';
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import { probePort } from '../../../model/networks/data-path.ts';
import type { Kernel } from '../kernel/kernel.ts';
import { tableName } from '../kernel/names.ts';
import { parseTable } from '../kernel/table.ts';
import type { Probed } from './plan.ts';

export interface TunnelTestOptions {
  readonly kernel: Kernel;
  readonly clock: Clock;
  /** The name of the nftables set in which the senders are noted. */
  readonly set: string;
  /** The address from which the test packets are sent. */
  readonly address: string;
  readonly heardMore: () => void;
}

const roundMs = 500;

export class TunnelTest {
  readonly set: string;
  /**
   * Where the test packets go. Sending continues after all nodes are heard, because the others may
   * still be waiting.
   */
  probes: readonly Probed[] = [];
  readonly #options: TunnelTestOptions;
  readonly #socket: Socket;
  readonly #heard = new Set<string>();
  #cancel: Cancel | undefined;
  #isStopped = false;

  /** Binds the socket and starts sending. Errors: `failed_precondition`. */
  static async start(options: TunnelTestOptions): Promise<TunnelTest> {
    const { address } = options;
    const socket = createSocket(address.includes(':') ? 'udp6' : 'udp4');
    try {
      await once(socket.bind(probePort, address), 'listening');
    } catch (cause) {
      socket.close();
      const message = `its test packets cannot leave from udp/${probePort}: ${messageOf(cause)}`;
      throw new ClusterError('failed_precondition', message, { cause });
    }
    return new TunnelTest(options, socket);
  }

  private constructor(options: TunnelTestOptions, socket: Socket) {
    this.set = options.set;
    this.#options = options;
    this.#socket = socket.on('error', () => {});
    this.#schedule(0);
  }

  /** The ids of the nodes whose test packets have not arrived yet. */
  get unheard(): readonly string[] {
    const missing = this.probes.filter(({ address, port }) => !this.#heard.has(`${address} . ${port}`));
    return [...new Set(missing.map(({ nodeId }) => nodeId))];
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
    this.#socket.close();
  }

  #schedule(delayMs: number): void {
    if (this.#isStopped) return;
    this.#cancel = this.#options.clock.timer(delayMs, () => void this.#round().then(() => this.#schedule(roundMs)));
  }

  /**
   * Sends one round of test packets, and reads whose packets have arrived. A failure looks like a
   * lost packet, and the next round tries again.
   */
  async #round(): Promise<void> {
    for (const { address, port } of this.probes) this.#socket.send(Buffer.alloc(1), port, address, () => {});
    const before = this.unheard.length;
    if (before === 0) return;
    const { kernel, heardMore } = this.#options;
    const heard = await kernel
      .read('nft', ['-j', '-n', 'list', 'set', 'inet', tableName, this.set])
      .then((json) => parseTable(json).sets.get(this.set))
      .catch(() => undefined);
    for (const element of heard?.keys() ?? []) this.#heard.add(element);
    if (this.unheard.length < before && !this.#isStopped) heardMore();
  }
}
