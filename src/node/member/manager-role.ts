/**
 * The manager half of a member. It runs while the certificate of this node says `manager`. When the
 * cluster desires another role, the node first gets a new certificate, then starts or removes its
 * manager. Failed steps are retried until they succeed or the desired role changes.
 */

import { join } from 'node:path';
import type { Clock } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { Listeners } from '../../lib/listeners.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import type { Internet } from '../../manager/internet.ts';
import { notifyOfLostState } from '../../manager/notifier/lost-state.ts';
import { openAlone } from '../../manager/raft/alone.ts';
import { joinGroup } from '../../manager/raft/join.ts';
import { findUnknown, type MemberFiles, nameUnknown, readKnownState } from '../../manager/raft/read-only.ts';
import type { Store } from '../../manager/store/port.ts';
import type { BlobStore } from '../../model/images/blob-store.ts';
import type { FinalBackup } from '../../model/messages/control.ts';
import type { NetworkProblem } from '../../model/objects.ts';
import type { NodeRole } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { hasCurrentKeys, sealBackup } from '../../pki/backup.ts';
import { newDataKey } from '../../pki/sealer.ts';
import type { StoredIdentity } from '../../pki/stored-identity.ts';
import type { GrpcDialer } from '../../rpc/client.ts';
import type { Group, RaftJoinResponse, Route } from '../../rpc/port.ts';
import type { ProblemSource } from '../../worker/executor/port.ts';
import type { WithSpareRoom } from '../../worker/system/full-disk.ts';
import { explainDamage } from '../recovery/disk-errors.ts';
import {
  completeRestore,
  hasLog,
  raftPath,
  removeRaftFiles,
  removeSetAside,
  sealSetAside,
  setStoreAside,
} from '../recovery/raft-folders.ts';
import { Backups } from '../recovery/state-files.ts';
import { Autolock } from './autolock.ts';
import { LocalManager, type LocalManagerOptions } from './local-manager.ts';
import type { MemberIdentity } from './member-identity.ts';
import { assertFree } from './system.ts';

export interface ManagerRoleOptions {
  readonly dataDir: string;
  readonly identity: MemberIdentity;
  readonly dialer: GrpcDialer;
  readonly blobs?: BlobStore | undefined;
  readonly route?: Route;
  readonly internet?: Internet;
  readonly withSpareRoom?: WithSpareRoom;
  /** Gets a certificate with the role that the managers desire now. */
  readonly renewCertificate: () => Promise<void>;
  /** Queues `work` behind pending changes. Skips it once the membership has ended. */
  readonly serially: (work: () => Promise<void>) => void;
  readonly ended: AbortSignal;
  /** Called when another manager tells of this Raft group, or of a later one. */
  readonly onGroup: (group: Group) => void;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Called when the daemon cannot continue, and the process must stop. */
  readonly onFatal: (error: Error) => void;
  /** Called when this node's manager has lost the leadership. */
  readonly onDeposed: () => void;
  readonly onLeader: LocalManagerOptions['onLeader'];
}

/** Writes the first objects of a new cluster. */
export type Bootstrap = (store: Store) => Promise<void>;

const retryMs = 2_000;

export class ManagerRole implements ProblemSource {
  readonly #options: ManagerRoleOptions;
  readonly #backups: Backups;
  readonly #problemHandlers = new Listeners();
  readonly onProblems = this.#problemHandlers.add;
  #manager: LocalManager | undefined;
  /** The role that the managers sent last. */
  #desired: NodeRole | undefined;
  /** What a later release has put into the store. While it is set, no manager runs. */
  #unknown: string | undefined;
  #cancelRetry = () => {};

  constructor(options: ManagerRoleOptions) {
    this.#options = options;
    this.#backups = new Backups({
      ...options,
      directory: join(options.dataDir, 'backups'),
      isUsable: (head) => {
        const cluster = this.#manager?.backend.view.cluster();
        return cluster === undefined || hasCurrentKeys(head, cluster);
      },
      make: () => {
        if (this.#manager === undefined) throw new ClusterError('unavailable', 'this node is no manager');
        return this.#manager.backend.backup();
      },
    });
  }

  get manager(): LocalManager | undefined {
    return this.#manager;
  }

  /** Warnings about this manager, for `info`. */
  get warnings(): readonly string[] {
    const { problem } = this.#backups;
    if (this.#manager === undefined || problem === '') return [];
    return [
      `this manager keeps no new backups: ${problem}. Check the disk of ${join(this.#options.dataDir, 'backups')}`,
    ];
  }

  /** Why this manager waits without Raft. Empty: it does not. */
  get waitReason(): string {
    if (this.#unknown === undefined) return '';
    return `this manager waits, because a later release has written its copy of the cluster's state (${this.#unknown} is unknown to this one). Its containers continue. Upgrade tscluster on this host, or go back by running "tscluster restore" on one manager, with a backup file from before the upgrade`;
  }

  /** Reads this manager's copy of the state as far as it can. Undefined: nothing can be read. */
  async readState(): Promise<ClusterView | undefined> {
    const files = this.#getFiles();
    const reading = this.#manager?.tail.presumedView() ?? (files && readKnownState(files));
    const view = await reading?.catch((error: unknown) => {
      this.#options.log.warn('reading the stored state', { reason: messageOf(error) });
    });
    return view?.cluster() === undefined ? undefined : view;
  }

  #getFiles(): MemberFiles | undefined {
    const { dataDir, identity, random } = this.#options;
    const { raft } = identity.current;
    return raft && hasLog(dataDir) ? { directory: raftPath(dataDir), random, dataKeys: raft.dataKeys } : undefined;
  }

  /** Whether the store is too new to be opened, which would write to it. The manager then waits. */
  async #mustWait(): Promise<boolean> {
    const files = this.#getFiles();
    if (files !== undefined && this.#unknown === undefined) this.#wait(await findUnknown(files));
    return this.#unknown !== undefined;
  }

  #wait(unknown: string | undefined): void {
    if (unknown === undefined) return;
    this.#unknown = unknown;
    this.#options.log.error('the store is too new', { reason: this.waitReason });
    this.#problemHandlers.emit();
  }

  /** Stops the daemon after a fault of Raft, unless an entry of a later release has caused it. */
  #handleFault(error: Error): void {
    const unknown = nameUnknown(error);
    if (unknown === undefined) return this.#options.onFatal(error);
    this.#options.serially(async () => {
      await this.stop();
      this.#manager = undefined;
      this.#wait(unknown);
    });
  }

  problems(): readonly NetworkProblem[] {
    if (this.#unknown !== undefined) return [{ message: this.waitReason }];
    const message = this.#manager?.backend.problem() ?? '';
    return message === '' ? [] : [{ kind: 'manager', message }];
  }

  get desired(): NodeRole | undefined {
    return this.#desired;
  }

  /** Reconciles towards the desired role, which the managers send only once. */
  follow(desired: NodeRole): void {
    this.#desired = desired;
    this.#options.serially(() => this.#catchUp());
  }

  cancelRetry(): void {
    this.#cancelRetry();
  }

  /**
   * Starts the manager, unless its store is too new. A node that is not in the Raft group yet joins
   * it first.
   */
  async start(bootstrap?: Bootstrap): Promise<void> {
    const { dataDir, identity, random, serially } = this.#options;
    await completeRestore(dataDir, identity.current.raft?.recoveredAt ?? 0);
    if (await this.#mustWait()) return;
    if (bootstrap === undefined) forgetLostLog(this.#options);
    if (identity.current.raft === undefined) {
      await assertFree(identity.current.listenAddr); // before the other managers count on this one
      await removeRaftFiles(dataDir); // a log belongs to one Raft id
      const { raftId: id, members, recoveredAt } = await this.#join();
      const raft = { id, members, dataKeys: [newDataKey(1, random)], ...defined({ recoveredAt }) };
      identity.current = { ...identity.current, raft };
    }
    const { raft } = identity.current;
    if (raft === undefined) return;
    // Persist the Raft id first, because the group issues it only once.
    if (bootstrap === undefined) await identity.save();
    const { nodeId, clusterId } = identity.subject;
    const explain = <E>(error: E) =>
      explainDamage(error, { directory: raftPath(dataDir), hasOthers: hasOtherManagers(identity.current) });
    const manager = await LocalManager.open({
      ...this.#options,
      dataDir: raftPath(dataDir),
      identity: identity.current,
      raft,
      nodeId,
      clusterId,
      onObsolete: (obsolete) => serially(() => this.#startAnew(obsolete)),
      onFatal: (error) => this.#handleFault(explain(error)),
      ...defined({ bootstrap }),
    }).catch((error: unknown) => Promise.reject(explain(error)));
    this.#manager = manager;
    manager.backend.onProblem(() => this.#problemHandlers.emit());
    const { isAlone, ...group } = raft;
    // The log now records the forced membership. Clear the flag, since others may join from here
    // on.
    if (isAlone === true) await identity.save({ ...identity.current, raft: group });
    this.#followUnlockKey(manager);
    this.#backups.start();
  }

  /**
   * Abandons this manager's Raft group if a recovery superseded it (see `Group`). The manager then
   * joins the new group like a promoted node.
   */
  async leaveEarlierGroup(): Promise<void> {
    const { dataDir, identity, log } = this.#options;
    const { raft, recoveredAt = 0 } = identity.current;
    if (raft === undefined || (raft.recoveredAt ?? 0) >= recoveredAt) return;
    log.warn('the cluster was recovered without this manager, which gives up its own state');
    await this.#manager?.stop();
    if (await this.#mustWait()) {
      const folder = await setStoreAside(dataDir, identity.current, recoveredAt);
      log.warn('the store of the later release is set aside', { folder });
    } else {
      await this.#keepLastState().catch((error) =>
        log.error('what this manager knew before the recovery is lost', { reason: messageOf(error) }),
      );
    }
    await this.remove();
    // Versions are only comparable within one Raft group.
    const { unlock } = identity.current;
    if (unlock !== undefined) identity.current = { ...identity.current, unlock: { ...unlock, version: 0 } };
    await identity.save();
  }

  /** Backs up the abandoned group's state, which may be newer than the recovered one. */
  async #keepLastState(): Promise<void> {
    const { dataDir, identity, clock, random, log } = this.#options;
    const { raft, advertiseAddr: addr } = identity.current;
    const directory = raftPath(dataDir);
    if (raft === undefined || !hasLog(dataDir)) return;
    const self = { raftId: raft.id, nodeId: identity.subject.nodeId, addr };
    const { store, close } = await openAlone({ self, directory, dataKeys: raft.dataKeys, clock, random, log });
    let file: string | undefined;
    try {
      const cluster = store.view.cluster();
      if (cluster === undefined) return;
      file = await this.#backups.keep(sealBackup(cluster, store.snapshot(), clock.now()));
      log.warn('a backup has what this manager knew before the recovery', { file });
    } finally {
      // The notification is not awaited, because joining the new group must not wait for its
      // receiver.
      void notifyOfLostState({ view: store.view, nodeId: self.nodeId, file }, this.#options);
      await close();
    }
  }

  /**
   * Backs up the state before this manager leaves, if its copy may be the last one. Errors:
   * `failed_precondition` when the file cannot be written.
   */
  async finalBackup(): Promise<FinalBackup | undefined> {
    const token = this.#manager?.backend.view.cluster()?.rootCa.joinTokens.manager;
    if (token === undefined) return undefined;
    const chunks = await this.#manager?.backupIfLast();
    if (chunks === undefined) return undefined;
    try {
      return { file: await this.#backups.keep(chunks), token };
    } catch (cause) {
      const message = `this node stays in its cluster, because it cannot back up the last copy of the state: ${messageOf(cause)}`;
      throw new ClusterError('failed_precondition', message, { cause });
    }
  }

  /**
   * Takes the manager out of the Raft group and stops it. A store that is too new for a backup is
   * set aside, because it may be the last copy.
   */
  async leave(): Promise<void> {
    const { dataDir, identity, clock } = this.#options;
    this.#backups.stop();
    if (this.#unknown !== undefined) await setStoreAside(dataDir, identity.current, clock.now());
    if (this.#manager === undefined) return;
    await this.#manager.leave();
    await removeSetAside(dataDir);
  }

  /** Stops the manager and keeps its log: it continues after the next start. */
  async stop(): Promise<void> {
    this.#backups.stop();
    await this.#manager?.stop();
  }

  /** Stops the manager for good, and removes its log and its Raft id. */
  async remove(): Promise<void> {
    const { dataDir, identity } = this.#options;
    const manager = this.#manager;
    if (manager === undefined && identity.current.raft === undefined) return;
    this.#manager = undefined;
    this.#unknown = undefined;
    this.#problemHandlers.emit();
    this.#backups.stop();
    await manager?.stop();
    await removeRaftFiles(dataDir);
    const { raft: _, ...rest } = identity.current;
    identity.current = rest;
  }

  #followUnlockKey(manager: LocalManager): void {
    const { dataDir, identity, random, log, renewCertificate, serially } = this.#options;
    const autolock = new Autolock({
      manager,
      random,
      log,
      identity: () => identity.current,
      save: async (next) => {
        if (next.unlock?.key) await sealSetAside(dataDir, next.unlock);
        await identity.save(next);
      },
      renew: renewCertificate,
      serially: (work) =>
        serially(async () => {
          if (this.#manager === manager) await work();
        }),
    });
    autolock.start();
  }

  #join(): Promise<RaftJoinResponse> {
    const { dialer, clock, identity, ended } = this.#options;
    return joinGroup({
      dialer,
      clock,
      known: identity.current.managers.map(({ addr }) => addr),
      addr: identity.current.advertiseAddr,
      recoveredAt: identity.current.recoveredAt ?? 0,
      check: () => ended.throwIfAborted(),
    });
  }

  /**
   * Joins the group as a new member with an empty log, after the group has removed this member's
   * id.
   */
  async #startAnew(obsolete: LocalManager): Promise<void> {
    if (this.#manager !== obsolete) return;
    await this.remove();
    await this.#options.identity.save();
    if (this.#desired !== 'worker') this.follow('manager');
  }

  async #catchUp(): Promise<void> {
    const { clock, log, identity, serially } = this.#options;
    const desired = this.#desired;
    if (desired === undefined || identity.membership === 'removed' || this.#has(desired)) return;
    this.#cancelRetry();
    try {
      await this.#change(desired);
      log.info('role changed', { role: desired });
    } catch (error) {
      log.warn('change of role has to wait', { role: desired, reason: messageOf(error) });
      this.#cancelRetry = clock.timer(retryMs, () => serially(() => this.#catchUp()));
    }
  }

  async #change(desired: NodeRole): Promise<void> {
    const { dataDir, identity, renewCertificate } = this.#options;
    // Always renew before joining the group: certificates from before a demotion are invalid.
    const joins = desired === 'manager' && this.#manager === undefined;
    if (joins || identity.subject.role !== desired) await renewCertificate();
    const { role } = identity.subject;
    if (role === 'manager' && this.#manager === undefined) await this.start();
    if (role === 'worker') {
      if (this.#manager !== undefined) await removeSetAside(dataDir);
      await this.remove();
      const { unlock: _, ...unlocked } = identity.current;
      identity.current = unlocked;
    }
    await identity.save();
    if (role !== desired) throw new ClusterError('unavailable', `the managers still call it a ${role}`);
  }

  /** Whether the transition to `role` is complete. */
  #has(role: NodeRole): boolean {
    const { identity } = this.#options;
    if (identity.subject.role !== role) return false;
    return role === 'manager'
      ? this.#manager !== undefined || this.#unknown !== undefined
      : this.#manager === undefined && identity.current.raft === undefined;
  }
}

/**
 * Drops the Raft id of a member whose log is gone, so that it joins as a new member. Without its
 * log it has forgotten its votes, and under its old id it could vote twice.
 */
function forgetLostLog({ dataDir, identity, log }: ManagerRoleOptions): void {
  const { raft: known, ...rest } = identity.current;
  if (known === undefined || hasLog(dataDir)) return;
  if (!hasOtherManagers(identity.current)) return; // no other manager could let it join again
  log.warn('the raft log is gone: joining again as a new member', { raftId: known.id });
  identity.current = rest;
}

function hasOtherManagers({ managers, advertiseAddr }: StoredIdentity): boolean {
  return managers.some(({ addr }) => addr !== advertiseAddr);
}
