/**
 * The part of the driver that listens on port 53 while a wildcard waits for a certificate. See
 * design/certificates.md.
 */
import { networkInterfaces } from 'node:os';
import type { Cancel, Clock } from '../../../../lib/clock.ts';
import { messageOf } from '../../../../lib/errors.ts';
import type { Log } from '../../../../lib/log.ts';
import type { SelfRecord } from '../../../../model/networks/network.ts';
import type { NetworkProblem } from '../../../../model/objects.ts';
import { challengePort } from '../../../../model/routes/wildcard.ts';
import { contains, parseBlock } from '../../../../model/values/ip.ts';
import type { Desired, DriverPart, Failures } from '../../parts.ts';
import { DnsSockets, type TcpLimits } from '../sockets.ts';
import { answerPacket, type Challenges, collectChallenges } from './answer.ts';

/** Anybody can connect, and the daemon has other work. A resolver asks a few questions at most. */
export const challengeLimits: TcpLimits = {
  connections: 32,
  perAsker: 8,
  queries: 16,
  pipelined: 1,
  idleMs: 5_000,
  unreadBytes: 16 * 1024,
};
const addressesMax = 32;
const localBlocks = ['127.0.0.0/8', '169.254.0.0/16', '::1/128', 'fe80::/10'];
/** How often the addresses are read again. A floating address may arrive at any time. */
const recheckMs = 3_000;
/**
 * For this long, an address that cannot be used is not reported. A renewal takes less, unless the
 * CA needs that address.
 */
const quietMs = 30_000;

export interface ChallengeOptions {
  readonly clock: Clock;
  readonly log: Log;
  /** Requests a sync. */
  readonly again: () => void;
  /** Tests replace the host's addresses and the port with these two. */
  readonly listAddresses?: (self: SelfRecord | undefined) => readonly string[];
  readonly port?: number;
}

export class ChallengePart implements DriverPart {
  readonly #options: ChallengeOptions;
  /** By address. */
  readonly #sockets = new Map<string, DnsSockets>();
  #challenges: Challenges = new Map();
  #self: SelfRecord | undefined;
  #openedAt: number | undefined;
  #cancelRecheck: Cancel | undefined;

  constructor(options: ChallengeOptions) {
    this.#options = options;
  }

  async wire(): Promise<Failures> {
    return new Map();
  }

  async unwire(): Promise<void> {}

  async sync({ state }: Desired): Promise<readonly NetworkProblem[]> {
    const { clock, port = challengePort } = this.#options;
    this.#challenges = collectChallenges(state.sites?.values() ?? []);
    const [site] = this.#challenges.values();
    if (site === undefined) return this.close().then(() => []);
    this.#self = state.self;
    this.#openedAt ??= clock.monotonic();
    const [failure] = await this.#listen(port);
    this.#watch();
    if (failure === undefined || clock.monotonic() - this.#openedAt < quietMs) return [];
    const message = `port ${port} cannot be opened for the certificate of ${site.host} (${failure}): stop the program or the published port that has it, unless the DNS record leads to another address`;
    return [{ kind: 'proxy', message }];
  }

  async close(): Promise<void> {
    this.#cancelRecheck?.();
    this.#cancelRecheck = this.#openedAt = undefined;
    await this.#keepOnly(new Set());
  }

  destroy(): Promise<void> {
    return this.close();
  }

  /** Listens on the host's present addresses. Returns the failures, which hold up nothing else. */
  async #listen(port: number): Promise<readonly string[]> {
    const { clock, log } = this.#options;
    const answer = (packet: Buffer): Buffer | undefined => answerPacket(this.#challenges, packet);
    const addresses = this.#readAddresses();
    await this.#keepOnly(addresses);
    const failures: string[] = [];
    for (const address of addresses.difference(this.#sockets)) {
      await DnsSockets.listen({ clock, log, limits: challengeLimits, answer }, address, port).then(
        (sockets) => this.#sockets.set(address, sockets),
        (error: unknown) => failures.push(messageOf(error)),
      );
    }
    return failures;
  }

  /** Requests a sync once the host's addresses differ from those that have sockets. */
  #watch(): void {
    this.#cancelRecheck?.();
    this.#cancelRecheck = this.#options.clock.timer(recheckMs, () => {
      if (this.#readAddresses().symmetricDifference(this.#sockets).size === 0) this.#watch();
      else this.#options.again();
    });
  }

  #readAddresses(): ReadonlySet<string> {
    const { log, listAddresses = listHostAddresses } = this.#options;
    try {
      return new Set(listAddresses(this.#self).slice(0, addressesMax));
    } catch (error) {
      log.warn("reading the host's addresses", { error: messageOf(error) });
      return new Set(this.#sockets.keys());
    }
  }

  async #keepOnly(addresses: ReadonlySet<string>): Promise<void> {
    for (const [address, sockets] of this.#sockets) {
      if (addresses.has(address)) continue;
      this.#sockets.delete(address);
      await sockets.close();
    }
  }
}

/**
 * Lists the addresses at which others may reach this host, those of IPv4 first. Each gets a socket
 * of its own: systemd-resolved holds the port on a loopback address, and an answer must come from
 * the address that was asked.
 */
function listHostAddresses(self: SelfRecord | undefined): readonly string[] {
  const ours = self === undefined ? [] : [...self.gatewayPools, self.ingressPool];
  const inner = [...localBlocks, ...ours].flatMap((text) => parseBlock(text) ?? []);
  return Object.values(networkInterfaces())
    .flatMap((entries = []) => entries)
    .toSorted((a, b) => a.family.localeCompare(b.family))
    .map(({ address }) => address)
    .filter((address) => !inner.some((block) => contains(block, address)));
}
