/**
 * Encrypted networks have a UDP port of their own. Two policies make the host's kernel encrypt
 * everything that leaves for this port (IPsec ESP, transport mode, AES-GCM), and drop what arrives
 * there in clear. Each peer has one outbound SA, and one inbound SA per key.
 */
import { createHmac } from 'node:crypto';
import { ClusterError } from '../../../lib/errors.ts';
import { isTrial, probePort, usesTunnel } from '../../../model/networks/data-path.ts';
import { encryptedPort, type NetworkState, type PeerRecord, type SelfRecord } from '../../../model/networks/network.ts';
import type { NetworkKey } from '../../../model/objects.ts';
import { canonicalAddress, parseAddress } from '../../../model/values/ip.ts';
import type { Kernel } from '../kernel/kernel.ts';
import type { Entries, Entry } from '../kernel/state.ts';
import { aead, canEncrypt, ours, policyEntry, Xfrm } from '../kernel/xfrm.ts';

/** ESP overhead: header, IV, trailer and authentication tag. */
const espBytes = 34;

/** Returns the inner MTU after ESP overhead. ESP pads to a multiple of four bytes. */
export function encryptedMtu(innerMtu: number): number {
  const mtu = innerMtu - espBytes;
  return mtu - (mtu % 4);
}

/**
 * Returns the desired policies and SAs, in `ip xfrm` syntax. Existing SAs stay until the keys
 * arrive.
 */
export function encryptionEntries(self: SelfRecord, state: NetworkState, observed: Entries): Entries {
  if (self.tunnel?.step === 'sealed') return new Map();
  const keys = [...state.networks.values()].find((network) => network.keys !== undefined)?.keys;
  const peers = [...state.peers.values()].filter(({ nodeId }) => nodeId !== self.nodeId);
  const states =
    keys === undefined
      ? [...observed].filter(([key]) => key.startsWith('state '))
      : peers.flatMap((peer) => [
          ...keys.slice(0, 1).map((key) => stateEntry(key, self, peer)),
          ...keys.map((key) => stateEntry(key, peer, self)),
        ]);
  return new Map([...states, ...policiesOf(self)]);
}

/**
 * Returns the IPsec policies for the current step of the data path. On the way into the tunnel,
 * receivers stop requiring ESP one step before senders stop using it. The host's table still drops
 * packets that use neither ESP nor the tunnel. On the way back, the test packets are the first to
 * use ESP.
 */
function policiesOf(self: SelfRecord): readonly Entry[] {
  const { underlay, tunnel } = self;
  const any = underlay.includes(':') ? '::/0' : '0.0.0.0/0';
  const policy = (way: string, from?: number) => policyEntry(`src ${any} dst ${any}`, encryptedPort(self), way, from);
  if (tunnel === undefined) return [policy('out'), policy('in')];
  if (tunnel.step === 'listen') return [policy('out')];
  return isTrial(tunnel) ? [policy('out', probePort)] : [];
}

function stateEntry({ number, secret }: NetworkKey, from: PeerRecord, to: PeerRecord): Entry {
  const [source, target] = [canonicalAddress(from.underlay), canonicalAddress(to.underlay)];
  // Derive a key per direction: two senders sharing one could reuse an AES-GCM nonce.
  const key = createHmac('sha256', Buffer.from(secret, 'hex')).update(`${source} ${target}`).digest('hex').slice(0, 40);
  return [`state dst ${target} proto esp spi ${spiOf(number, from)}`, `src ${source} ${ours} ${aead(key)}`];
}

/** Returns the SPI, which has 12 bits for the key number, and 20 for the sender. */
function spiOf(keyNumber: number, { ingressAddress }: PeerRecord): string {
  const sender = (parseAddress(ingressAddress)?.value ?? 0n) & 0xfffffn;
  return `0x${(((keyNumber % 0xfff) + 1) * 2 ** 20 + Number(sender)).toString(16).padStart(8, '0')}`;
}

export class Encryption {
  readonly #kernel: Kernel;
  readonly #xfrm: Xfrm;
  #latest: { readonly state: NetworkState; readonly work: Promise<void> } | undefined;

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
    this.#xfrm = new Xfrm(kernel);
  }

  /** Forgets what was written, so that the next use reads the kernel. */
  forget(): void {
    this.#xfrm.forget();
    this.#latest = undefined;
  }

  /**
   * Applies the IPsec configuration, once per network state. Errors: `failed_precondition` when
   * this kernel has no ESP, and no tunnel replaces it.
   */
  bring(self: SelfRecord, state: NetworkState): Promise<void> {
    if (this.#latest?.state !== state) {
      const work = this.#xfrm
        .write((observed) => encryptionEntries(self, state, observed))
        .catch(async (error: unknown) => {
          this.forget();
          if (await canEncrypt(this.#kernel)) throw error;
          if (!usesTunnel(self.tunnel)) throw noEsp(error);
        });
      this.#latest = { state, work };
    }
    return this.#latest.work;
  }

  async destroy(): Promise<void> {
    this.forget();
    await this.#xfrm.write(() => new Map());
  }
}

function noEsp(cause: unknown): ClusterError {
  const message =
    "this node's kernel has no IPsec ESP with AES-GCM, which encrypted networks need: load the module esp4";
  return new ClusterError('failed_precondition', message, { cause });
}
