/**
 * What is wrong with this member, in words for the user: its disk hangs, it has lost entries, or it
 * has proof that the managers disagree.
 */

import type { LogStore, Message, RaftNode, Transport } from 'raft-ts';
import { BoundedCache } from '../../lib/bounded-cache.ts';
import type { Cancel, Clock } from '../../lib/clock.ts';
import { ClusterError, isKind } from '../../lib/errors.ts';
import { Listeners } from '../../lib/listeners.ts';
import type { Log } from '../../lib/log.ts';
import { formatNodeCommand } from '../../model/cluster/node-command.ts';
import type { ManagerHealth } from '../consensus.ts';
import { DiskWatch, hangMs } from './disk-watch.ts';
import { LostEntries } from './lost-entries.ts';
import { isIn } from './members.ts';

export interface HealthOptions {
  readonly raftId: number;
  /** The directory of the log and the snapshots. */
  readonly directory: string;
  readonly nameOf: (raftId: number) => string;
  /** Returns the Raft node, or undefined while the member does not run. */
  readonly node: () => Pick<RaftNode<unknown>, 'status' | 'transferLeadership' | 'isReachable'> | undefined;
  readonly clock: Clock;
  readonly log: Log;
}

/**
 * How long a proof of disagreement counts. While the disagreement lasts the proof recurs, because
 * with every heartbeat a leader repeats the append that this member refuses.
 */
const proofLastsMs = 10_000;
/**
 * The least time between two log lines about one sender. A hostile member may send impossible
 * messages all the time.
 */
const reportEveryMs = 60_000;

export class Health implements ManagerHealth {
  readonly #options: HealthOptions;
  readonly #disk: DiskWatch;
  readonly #entries: LostEntries;
  readonly #handlers = new Listeners();
  readonly onChange = this.#handlers.add;
  readonly #reportedMs = new BoundedCache<number, number>(1_000);
  /** The member whose log contradicts the leader's. */
  #dissenter: number | undefined;
  #cancelExpiry: Cancel = () => {};

  constructor(options: HealthOptions) {
    const { clock, node } = options;
    const onChange = () => this.#changed();
    this.#options = options;
    this.#disk = new DiskWatch({ clock, node, onChange });
    this.#entries = new LostEntries({ status: () => node()?.status(), onChange });
  }

  /** Wraps the Raft node's ports, so that hanging writes and lost entries are noticed. */
  watch<P extends { readonly log: LogStore; readonly transport: Transport }>(ports: P): P {
    return { ...ports, log: this.#disk.watch(ports.log), transport: this.#entries.watch(ports.transport) };
  }

  get hasLostEntries(): boolean {
    return this.#entries.isLost;
  }

  problem(): string {
    const { raftId, directory, nameOf } = this.#options;
    if (this.#disk.hangs)
      return `manager ${nameOf(raftId)} waits for its disk: a write to ${directory} has taken more than ${hangMs / 1000} seconds. Check that disk and "dmesg", and delete nothing: the manager continues when the disk answers.`;
    if (this.#entries.isLost)
      return `manager ${nameOf(raftId)} has lost changes that it had stored: ${directory} was put back to an older state. It joins again by itself once a majority of the other managers runs.`;
    if (this.#dissenter === undefined) return '';
    const name = nameOf(this.#dissenter);
    const files = this.#dissenter === raftId ? directory : '"raft" in its data directory';
    return `manager ${name} disagrees with the leader about past changes, so some disk has lost data. To follow the leader, stop the daemon of ${name}, move ${files} aside, and start it. To keep what ${name} has, stop the other managers and run "${formatNodeCommand('recover --force', name)}" on it.`;
  }

  isOutdated(): boolean {
    if (this.#entries.isLost || this.#dissenter === this.#options.raftId) return true;
    const status = this.#disk.hangs ? this.#options.node()?.status() : undefined;
    return status !== undefined && status.role !== 'leader' && status.commit > status.applied;
  }

  /**
   * Replaces a `deadline` error by one that names the disk, if a disk is the reason why a change
   * took too long.
   */
  explain(error: unknown): unknown {
    const reason = isKind(error, 'deadline') ? this.problem() || this.#slowFollowers() : '';
    if (reason === '') return error;
    return new ClusterError('deadline', `${reason} The change may have been made.`, {
      cause: error,
      details: { code: 'manager_disk' },
    });
  }

  #slowFollowers(): string {
    const node = this.#options.node();
    if (node === undefined) return '';
    const { id: self, progress, commit, lastIndex } = node.status();
    const slow = progress.find(
      ({ id, match, learner }) => id !== self && !learner && match <= commit && node.isReachable(id),
    );
    if (slow === undefined || commit === lastIndex) return '';
    return `manager ${this.#options.nameOf(slow.id)} answers, but does not store changes in time: "tscluster info" there says whether its disk hangs.`;
  }

  /** Notes that Raft has dropped a message that no correct member sends. */
  impossible({ type, from }: Message, reason: string): void {
    const { raftId, nameOf, clock, log } = this.#options;
    this.#expireLater();
    const isFromLeader = type === 'append' || type === 'heartbeat' || type === 'snapshot';
    if (this.#dissenter !== raftId) this.#setDissenter(isFromLeader ? raftId : from);
    const now = clock.monotonic();
    if (now - (this.#reportedMs.get(from) ?? Number.NEGATIVE_INFINITY) < reportEveryMs) return;
    this.#reportedMs.set(from, now);
    log.error('dropped a message that no correct manager sends', { raftId: from, manager: nameOf(from), reason });
  }

  close(): void {
    this.#cancelExpiry();
  }

  /**
   * Clears the dissenter once the proof has expired. If the dissenter is another member, it stays
   * until that member is removed, because its log stays wrong even when the proof does not recur.
   */
  #expireLater(): void {
    const { raftId, clock, node } = this.#options;
    this.#cancelExpiry();
    this.#cancelExpiry = clock.timer(proofLastsMs, () => {
      const conf = node()?.status().conf;
      const other = this.#dissenter === raftId ? undefined : this.#dissenter;
      if (conf !== undefined && other !== undefined && isIn(conf, other)) this.#expireLater();
      else this.#setDissenter(undefined);
    });
  }

  #setDissenter(raftId: number | undefined): void {
    if (raftId === this.#dissenter) return;
    this.#dissenter = raftId;
    this.#changed();
  }

  #changed(): void {
    const problem = this.problem();
    if (problem === '') this.#options.log.info('this manager is well again');
    else this.#options.log.warn(problem);
    this.#handlers.emit();
  }
}
