/** The addresses of a member: what `info` says about them, and whether its networks use them. */
import { defined } from '../../lib/defined.ts';
import type { NodeInfo } from '../../model/messages/control.ts';
import type { Agent } from '../../worker/agent/agent.ts';
import { addressDoubts, type Doubt, localAddress } from './addresses.ts';
import type { MemberIdentity } from './member-identity.ts';
import { hostOf, interfaceAddresses } from './system.ts';
import { type Waiting, waitUntil } from './wait.ts';

export interface OwnAddressesOptions extends Waiting {
  readonly identity: MemberIdentity;
  readonly hostname: string;
  readonly networks: Agent['networks'];
  readonly isManager: () => boolean;
}

export type AddressInfo = Pick<NodeInfo, 'nodeAddr' | 'dataPathAddr' | 'addressNotes' | 'networks' | 'warnings'>;

const noNetworksMessage =
  'this node has not set up its networks yet, so it cannot tell whether they work: run "tscluster info" later, and see the daemon\'s log if this stays';
const networksLimitMs = 10_000;
/**
 * How long the doubts about addresses are cached. Many requests ask for `info`, and listing a
 * host's addresses reads every container's link.
 */
const doubtsRetentionMs = 5_000;

export class OwnAddresses {
  readonly #options: OwnAddressesOptions;
  #doubts: { readonly until: number; readonly list: readonly Doubt[] } | undefined;
  /** Whether a command has waited for the networks in vain. */
  #isLate = false;

  constructor(options: OwnAddressesOptions) {
    this.#options = options;
  }

  /** The advertised address without its port. */
  get nodeAddr(): string {
    return this.#options.identity.current.advertiseAddr.replace(/:\d+$/, '');
  }

  info(): AddressInfo {
    const { identity } = this.#options;
    const networks = this.#options.networks();
    const doubts = (isWrong: boolean) =>
      this.#currentDoubts().flatMap(({ message, isLikelyWrong }) => (isLikelyWrong === isWrong ? message : []));
    const late = this.#isLate && networks?.state.self === undefined ? [noNetworksMessage] : [];
    return {
      nodeAddr: this.nodeAddr,
      ...defined({ dataPathAddr: identity.current.dataPathAddr, networks }),
      addressNotes: doubts(false),
      warnings: [...doubts(true), ...late],
    };
  }

  /**
   * Returns the address at which this node reaches the node that advertises `addr`. Only a manager
   * takes its own advertised address for itself: a worker behind the same router as a manager may
   * advertise the same address.
   */
  target(addr: string): string {
    const { advertiseAddr, listenAddr } = this.#options.identity.current;
    return addr === advertiseAddr && this.#options.isManager() ? localAddress(listenAddr) : addr;
  }

  /**
   * Waits a while for the networks to use new addresses, so that `init` and `join` can show the
   * problems that the networks' setup finds, a firewall for instance. The first records may still
   * have the old address.
   */
  async settle(): Promise<void> {
    const { identity } = this.#options;
    const { advertiseAddr, dataPathAddr = hostOf(advertiseAddr) } = identity.current;
    const isUsed = () => this.#options.networks()?.state.self?.underlay === dataPathAddr;
    this.#doubts = undefined;
    this.#isLate = !(await waitUntil(this.#options, networksLimitMs, isUsed));
  }

  #currentDoubts(): readonly Doubt[] {
    const { clock, identity, hostname } = this.#options;
    const now = clock.monotonic();
    if (this.#doubts === undefined || now >= this.#doubts.until)
      this.#doubts = {
        until: now + doubtsRetentionMs,
        list: addressDoubts(identity.current, interfaceAddresses(), hostname),
      };
    return this.#doubts.list;
  }
}
