/**
 * The node's part of the encrypted data path: a WireGuard device, the routing rules that send VXLAN
 * into it, and a table that lets nothing pass beside it. No VXLAN device knows of the tunnel.
 * design/network.md
 */
import type { Cancel, Clock } from '../../../lib/clock.ts';
import { defined, nonEmpty } from '../../../lib/defined.ts';
import { ClusterError, messageOf } from '../../../lib/errors.ts';
import type { Random } from '../../../lib/random.ts';
import { problemCharsMax } from '../../../model/messages/assignment.ts';
import { type DataPathOrder, isTrial, type TunnelReport, unheardMax } from '../../../model/networks/data-path.ts';
import type { NetworkState, SelfRecord } from '../../../model/networks/network.ts';
import type { NetworkProblem } from '../../../model/objects.ts';
import { canonicalAddress } from '../../../model/values/ip.ts';
import { hasEncrypted } from '../host/nftables.ts';
import { Watch, type Watched } from '../host/watch.ts';
import { createKernel, type Kernel } from '../kernel/kernel.ts';
import { readUnderlay, tunnelMtu, type Underlay } from '../kernel/read.ts';
import { Tables } from '../kernel/table.ts';
import { tunnelPrefix } from '../kernel/tunnel-link.ts';
import type { Reach } from '../network-driver.ts';
import type { Desired, TunnelPart } from '../parts.ts';
import { TunnelDevice } from './device.ts';
import { KeyFile } from './key.ts';
import { type Ends, type Measured, peersUp, TunnelPath } from './path.ts';
import { heardSet, preferences, probesOf, rulesOf, tunnelGuards } from './plan.ts';
import { TunnelRules } from './rules.ts';
import { TunnelTest } from './trial.ts';

export interface TunnelOptions {
  readonly stateDir: string;
  readonly clock: Clock;
  readonly random: Random;
  /** Requests a sync. `full`: something in the kernel may have changed. */
  readonly again: (full: boolean) => void;
}

/**
 * Sees changes of the tunnel's device, and of routing rules up to ours. Traffic stops while the
 * device or a rule is gone, or while another rule comes first. So this watch does not wait a
 * minute, as that of the host's part does.
 */
const tunnelChanges: Watched = {
  program: 'ip monitor link address route rule',
  matters: new RegExp(`${tunnelPrefix}|\\b(${[...Array(preferences.end + 1).keys()].join('|')}):\t`),
  settleMs: 200,
  isLasting: true,
};

/**
 * The time between measurements of the path. Together with `staleMs` and the minute that a
 * notification waits, it stays below five minutes.
 */
const lookMs = 15_000;
const nothingWrong: Measured = { stale: [] };

export class Tunnel implements TunnelPart {
  readonly #options: TunnelOptions;
  readonly #kernel: Kernel = createKernel();
  readonly #tables = new Tables(this.#kernel, undefined);
  readonly #device = new TunnelDevice(this.#kernel);
  readonly #rules = new TunnelRules(this.#kernel);
  readonly #keyFile: KeyFile;
  readonly #watch: Watch;
  readonly #path: TunnelPath;
  /** Undefined: there is no working device to measure. */
  #ends: Ends | undefined;
  #measured = nothingWrong;
  /**
   * The records for which `#measured` was measured, as JSON. Undefined: the next sync measures
   * again.
   */
  #subject: string | undefined;
  #cancelLook: Cancel | undefined;
  #trial: TunnelTest | undefined;
  #self: SelfRecord | undefined;
  #key: string | undefined;
  #underlay: Underlay | undefined;
  #obstacle: string | undefined;
  /**
   * Whether the kernel may have a tunnel. It starts as true, because an earlier daemon may have
   * left one.
   */
  #mayExist = true;

  constructor(options: TunnelOptions) {
    this.#options = options;
    this.#keyFile = new KeyFile(options.stateDir, options.random);
    this.#path = new TunnelPath(this.#kernel, options.clock);
    this.#watch = new Watch(options.clock, tunnelChanges, () => options.again(true));
  }

  async open({ state }: Desired, full: boolean): Promise<readonly NetworkProblem[]> {
    const { self } = state;
    const order = self?.tunnel;
    if (full || self?.underlay !== this.#self?.underlay) this.#forget();
    if (order === undefined || this.#trial?.set !== heardSet(order)) this.#endTrial();
    this.#self = self;
    this.#obstacle = undefined;
    if (self === undefined || order === undefined) return [];
    this.#mayExist = true;
    this.#watch.start();
    await this.#tables.write([tunnelGuards(self, order)]);
    const fault = await this.#bringDevice(self, state).catch(messageOf);
    await this.#rules.add(self, rulesOf(self, order));
    await this.#measure(fault === undefined ? { self, state, isLocal: this.#underlay?.isLocal === true } : undefined);
    const { detour } = this.#measured;
    // A broken tunnel is no obstacle on the way out of it.
    this.#obstacle = order.wanted === 'encrypted' ? (fault ?? detour?.message) : undefined;
    if (isTrial(order)) this.#obstacle ??= await this.#try(self, order, state).catch(messageOf);
    if (fault === undefined) return detour === undefined ? [] : [detour];
    return [{ kind: 'tunnel', message: `the tunnel to the other nodes does not work: ${fault}` }];
  }

  async tidy({ state: { self } }: Desired): Promise<void> {
    if (self?.tunnel !== undefined) await this.#rules.keepOnly(rulesOf(self, self.tunnel));
    else if (self !== undefined && this.#mayExist) await this.destroy();
  }

  report(): TunnelReport | undefined {
    const order = this.#self?.tunnel;
    if (order === undefined) return undefined;
    const unheard = this.#trial?.unheard.slice(0, unheardMax) ?? [];
    const { step, turn } = order;
    const facts = defined({ key: this.#key, obstacle: this.#obstacle?.slice(0, problemCharsMax) });
    return { step, turn, ...facts, ...nonEmpty({ unheard }), stale: this.#measured.stale };
  }

  async reach(): Promise<Reach> {
    return this.#ends === undefined ? 'nothing' : this.#path.reach(this.#ends).catch(() => 'nothing');
  }

  async close(): Promise<void> {
    this.#watch.stop();
    await this.#measure(undefined);
    this.#endTrial();
  }

  /**
   * Removes the tunnel. The table with the seal goes first, because it would drop what the rules no
   * longer send into the tunnel.
   */
  async destroy(): Promise<void> {
    await this.close();
    this.#forget();
    [this.#self, this.#key] = [undefined, undefined];
    await this.#tables.remove(['inet']);
    await this.#rules.keepOnly(new Map());
    await this.#device.remove();
    await this.#keyFile.remove();
    this.#mayExist = false;
  }

  async #bringDevice(self: SelfRecord, state: NetworkState): Promise<undefined> {
    if (!this.#device.isKnown) {
      const pair = await this.#keyFile.load();
      this.#key = pair.key;
      this.#underlay = await readUnderlay(this.#kernel, self);
      await this.#device.bring(self, pair, tunnelMtu(this.#underlay));
    }
    await this.#device.writePeers(self, state);
  }

  /**
   * Measures the path if this node or its peers have changed, or stops measuring if `ends` is
   * undefined. Most syncs are only about tasks, and start no program here. A failure keeps the last
   * result.
   */
  async #measure(ends: Ends | undefined): Promise<void> {
    this.#ends = ends;
    if (ends === undefined) {
      this.#cancelLook?.();
      this.#path.forget();
      [this.#cancelLook, this.#subject, this.#measured] = [undefined, undefined, nothingWrong];
      return;
    }
    this.#cancelLook ??= this.#options.clock.timer(lookMs, () => void this.#look());
    const subject = JSON.stringify([ends.self, peersUp(ends)]);
    if (subject !== this.#subject) this.#measured = await this.#path.measure(ends).catch(() => this.#measured);
    this.#subject = subject;
  }

  /**
   * Measures the path periodically, and requests a sync if the result has changed. The measurement
   * may meet a sync halfway, so the next sync has to confirm the result.
   */
  async #look(): Promise<void> {
    this.#cancelLook = this.#options.clock.timer(lookMs, () => void this.#look());
    const seen = this.#ends && (await this.#path.measure(this.#ends).catch(() => undefined));
    if (seen === undefined || JSON.stringify(seen) === JSON.stringify(this.#measured)) return;
    this.#subject = undefined;
    this.#options.again(false);
  }

  async #try(self: SelfRecord, order: DataPathOrder, state: NetworkState): Promise<undefined> {
    const { clock, again } = this.#options;
    const { isLocal } = this.#underlay ?? (await readUnderlay(this.#kernel, self));
    const isBehindNat = order.wanted === 'plain' && !isLocal;
    if (isBehindNat && hasEncrypted(state)) throw noIpsec();
    // Behind NAT, the kernel chooses the source: outside the tunnel, NAT expects the host's own
    // address.
    const any = self.underlay.includes(':') ? '::' : '0.0.0.0';
    const address = isBehindNat ? any : canonicalAddress(self.underlay);
    const heardMore = () => again(false);
    this.#trial ??= await TunnelTest.start({ kernel: this.#kernel, clock, set: heardSet(order), address, heardMore });
    this.#trial.probes = probesOf(self, order, state);
  }

  #endTrial(): void {
    this.#trial?.stop();
    this.#trial = undefined;
  }

  #forget(): void {
    this.#underlay = undefined;
    this.#subject = undefined;
    for (const part of [this.#tables, this.#device, this.#rules]) part.forget();
  }
}

function noIpsec(): ClusterError {
  const message =
    'it is behind NAT and has a task on an encrypted network, but only the tunnel passes NAT: take the task off that node';
  return new ClusterError('failed_precondition', message);
}
