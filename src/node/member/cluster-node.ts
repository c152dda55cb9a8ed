/**
 * This process as a node: outside a cluster, or a member of one. It answers what the HTTP API asks
 * of the process itself, and makes and ends the membership at `init`, `join`, `leave` and `unlock`.
 */

import { X509Certificate } from 'node:crypto';
import { join } from 'node:path';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import type { Repository } from '../../manager/backups/repository.ts';
import { availabilityOf } from '../../manager/ca/ca.ts';
import { makeNoBackupsError } from '../../manager/controlapi/backups.ts';
import { parseResticEnv } from '../../model/backups/restic-env.ts';
import type {
  AddressRequest,
  FinalBackup,
  InitRequest,
  InPlaceRequest,
  JoinRequest,
  ManagerBackend,
  NodeBackend,
  NodeInfo,
  ResolvedImage,
} from '../../model/messages/control.ts';
import type { RestoredInPlace, RestoreFile, RestorePreview } from '../../model/messages/recovery.ts';
import { type HostNetwork, planAddresses } from '../../model/networks/address-plan.ts';
import { unlockIdentity } from '../../pki/autolock.ts';
import { type OpenedBackup, openBackup } from '../../pki/backup.ts';
import { createRequest, generateKey } from '../../pki/certificate.ts';
import { certificatesIn, isTrusted } from '../../pki/facts.ts';
import { IdentityStore, lostIdentityAdvice } from '../../pki/identity-store.ts';
import { caDigest, parseJoinToken } from '../../pki/join-token.ts';
import type { StoredIdentity } from '../../pki/stored-identity.ts';
import { GrpcDialer } from '../../rpc/client.ts';
import type { AgentActivity } from '../../worker/agent/agent.ts';
import { removeTree } from '../../worker/system/files.ts';
import { fetchState } from '../recovery/offsite.ts';
import { asidePath, copyIdentityAside, raftPath, removeRaftFiles } from '../recovery/raft-folders.ts';
import { aloneIdentity, refuseLiveCluster, restoredManager } from '../recovery/recovery.ts';
import { buildRehearsalBackup } from '../recovery/rehearsal.ts';
import { checkTunnelAddress, dataPathOf, nodeAddresses } from './addresses.ts';
import { admission, withdraw } from './admission.ts';
import { newCluster } from './founding.ts';
import type { Bootstrap } from './manager-role.ts';
import { MemberIdentity } from './member-identity.ts';
import { compareBackup, prepareInPlace } from './member-restore.ts';
import {
  lockedMessage,
  type MemberInfo,
  Membership,
  type MembershipOptions,
  managerReadyMs,
  noMember,
} from './membership.ts';
import { refused } from './refusals.ts';
import { assertFree, hostAddresses, hostRoutes, interfaceAddresses, remoteAddress } from './system.ts';
import type { VxlanPorts } from './vxlan-ports.ts';

export interface ClusterNodeOptions extends MembershipOptions {
  readonly listenAddr: string;
  readonly advertiseAddr: string;
  /** Absent if this node has no networks in the kernel. */
  readonly vxlanPorts?: VxlanPorts;
  /** Facts of the machine that do not change. */
  readonly machine: Omit<NodeInfo, keyof MemberInfo | 'state'>;
  readonly resolveImage: (reference: string, auth: string | undefined) => Promise<ResolvedImage>;
  readonly login: (host: string, auth: string) => Promise<void>;
}

type RepositoryRequest = Parameters<NodeBackend['restoreFrom']>[0];

export class ClusterNode implements NodeBackend {
  readonly #options: ClusterNodeOptions;
  readonly #identities: IdentityStore;
  #member: Membership | undefined;
  /** Whether an `init`, `join`, `leave` or `unlock` is under way. */
  #isBusy = false;
  /** Whether the membership has stopped while its containers still run. */
  #isStopped = false;

  constructor(options: ClusterNodeOptions) {
    this.#options = options;
    this.#identities = new IdentityStore(join(options.dataDir, 'identity.json'));
  }

  /** Resumes the membership stored on disk, if any. */
  async start(): Promise<void> {
    const identity = await this.#identities.load();
    if (identity === undefined) return;
    if (!isTrusted(identity.certPem, identity.caPem, expiryOf(identity) - 1)) {
      throw new ClusterError(
        'failed_precondition',
        `the certificate in ${this.#options.dataDir} is not of its own root: ${lostIdentityAdvice}`,
      );
    }
    await this.#run(identity, { isNew: false });
  }

  /** Transfers leadership and ends the agent's session. Containers keep running. */
  async stop(): Promise<void> {
    const member = this.#member;
    this.#member = undefined;
    this.#isStopped ||= member !== undefined;
    await member?.stop();
  }

  /**
   * Stops the containers, because the host shuts down. A manager goes on until `stop`. Errors:
   * `unavailable` while no agent has the containers.
   */
  async halt(): Promise<void> {
    if (this.#isBusy) throw refused('busy');
    if (this.#isStopped) throw refused('stopping');
    await this.#member?.halt();
  }

  manager(): ManagerBackend | undefined {
    return this.#member?.manager?.backend;
  }

  agent(): AgentActivity | undefined {
    return this.#member?.agent;
  }

  info(): NodeInfo {
    const member = this.#member?.info() ?? noMember;
    return { ...this.#options.machine, ...member, state: member.error === '' ? this.#state() : 'error' };
  }

  #state(): NodeInfo['state'] {
    if (this.#member === undefined) return this.#isBusy ? 'pending' : 'inactive';
    return this.#member.identity.membership === 'locked' ? 'locked' : 'active';
  }

  resolveImage(reference: string, auth: string | undefined): Promise<ResolvedImage> {
    return this.#options.resolveImage(reference, auth);
  }

  login(host: string, auth: string): Promise<void> {
    return this.#options.login(host, auth);
  }

  async init(request: InitRequest): Promise<{ nodeId: string }> {
    this.#assertNoMember();
    return this.#exclusively(async () => {
      const { clock, random, vxlanPorts } = this.#options;
      const addresses = nodeAddresses(request, this.#options, interfaceAddresses());
      const network = planAddresses(request.network ?? {}, hostAddresses(), await knownRoutes(this.#options));
      const { nodeId, identity, bootstrap } = newCluster(request, { clock, random, addresses, network });
      const isEncrypted = request.dataPath === 'encrypted';
      if (isEncrypted) checkTunnelAddress(addresses, interfaceAddresses());
      if (request.takesPort !== true) await vxlanPorts?.refuseForeign({ ...network, isEncrypted });
      await this.#forget();
      await this.#begin(identity, { isAlone: true, bootstrap, isEncrypted });
      await vxlanPorts?.noteUsed(network.dataPathPort);
      return { nodeId };
    });
  }

  async join(request: JoinRequest): Promise<{ nodeId: string }> {
    const member = this.#member;
    if (member === undefined || this.#isBusy) return this.#exclusively(() => this.#join(request));
    // Users repeat `join` after a reboot, when the managers' addresses have changed, or to
    // change the data path.
    const { membership, current, subject } = member.identity;
    if (membership !== 'member') throw new ClusterError('unavailable', member.info().error || lockedMessage);
    const { caDigest: digest } = parseJoinToken(request.joinToken);
    if (!certificatesIn(current.caPem).some((root) => caDigest(root) === digest)) this.#assertNoMember();
    const { dataPathAddr } = dataPathOf(request, interfaceAddresses());
    await member.lookFor(request.remoteAddrs.map(remoteAddress));
    if (dataPathAddr !== undefined) await member.useDataPath(dataPathAddr);
    return { nodeId: subject.nodeId };
  }

  async recover(request: AddressRequest): Promise<{ nodeId: string }> {
    const member = this.#getUnlockedMember();
    if (member.isWaiting) throw new ClusterError('unavailable', member.info().error);
    if (member.manager === undefined) throw refused('recoverNeedsManager');
    const { refusal, managers } = await member.manager.backend.surveyRecovery();
    // A sole manager may always recover: that is how it changes its address.
    if (refusal !== '' && managers.length > 1) throw new ClusterError('failed_precondition', refusal);
    return this.#exclusively(async () => {
      // The node may have left or been demoted during the survey.
      if (member !== this.#member) throw refused('notMember');
      const addresses = this.#resolveNewAddresses(request);
      await member.stop();
      const known = member.identity.current;
      const next = { ...known, ...addresses };
      try {
        if (known.raft === undefined) throw refused('recoverNeedsManager');
        // The new address is saved before it is used, so a wrong one would stop every later start.
        if (next.listenAddr !== known.listenAddr) await assertFree(next.listenAddr);
      } catch (error) {
        await this.#run(known, { isNew: false });
        throw error;
      }
      await this.#run(aloneIdentity(next, this.#options.clock.now()), { isNew: true });
      return { nodeId: member.identity.subject.nodeId };
    });
  }

  /** Returns the addresses of a member that the request changes. */
  #resolveNewAddresses(request: AddressRequest): Partial<StoredIdentity> {
    const host = interfaceAddresses();
    return request.advertiseAddr === '' ? dataPathOf(request, host) : nodeAddresses(request, this.#options, host);
  }

  #getUnlockedMember(): Membership {
    const member = this.#member;
    if (member === undefined) throw refused('notMember');
    const { membership } = member.identity;
    if (membership !== 'member') throw new ClusterError('unavailable', member.info().error || lockedMessage);
    return member;
  }

  async restore({ file, secret, ...request }: AddressRequest & RestoreFile): Promise<{ nodeId: string }> {
    return this.#startFrom(async () => openBackup(file, secret), request);
  }

  async previewRestore(request: RestoreFile): Promise<RestorePreview> {
    return (await compareBackup(this.#getUnlockedMember(), request, this.#options)).preview;
  }

  restoreInPlace(request: InPlaceRequest): Promise<RestoredInPlace> {
    return this.#exclusively(async () => {
      const { dataDir } = this.#options;
      const member = this.#getUnlockedMember();
      const before = member.identity.current;
      const compared = await compareBackup(member, request, this.#options);
      const asked = { addresses: this.#resolveNewAddresses(request), takesOver: request.takesOver === true };
      const next = await prepareInPlace(member, compared, { ...this.#options, ...asked });
      const backup = await member.finalBackup();
      await member.stop();
      const [known, time] = [member.identity.current, next.recoveredAt ?? 0];
      try {
        if (known.recoveredAt !== before.recoveredAt) throw refused('takenOver');
        if (next.listenAddr !== known.listenAddr) await assertFree(next.listenAddr);
        await copyIdentityAside(dataDir, known, time);
        await this.#identities.save(next);
      } catch (error) {
        await this.#run(known, { isNew: false });
        throw error;
      }
      await this.#run(next, { isNew: false });
      await this.#member?.manager?.ready(managerReadyMs);
      const { nodeId } = member.identity.subject;
      return { ...compared.preview, nodeId, setAside: asidePath(dataDir, time), backup: backup?.file };
    });
  }

  async restoreFrom({ text, at, mustBeWhole, ...request }: RepositoryRequest): ReturnType<NodeBackend['restoreFrom']> {
    this.#assertNoMember();
    const { run, ...state } = await fetchState(this.#repositoryOf(text), at, mustBeWhole);
    return { ...(await this.restore({ ...request, ...state })), run };
  }

  async rehearse({ text, at, mustBeWhole, ...request }: RepositoryRequest): ReturnType<NodeBackend['rehearse']> {
    this.#assertNoMember();
    await refuseVolumes(this.#options);
    const { run, file, secret } = await fetchState(this.#repositoryOf(text), at, mustBeWhole);
    const backup = await buildRehearsalBackup(openBackup(file, secret), text, this.#options);
    return { ...(await this.#startFrom(async () => backup, request)), run, warnings: backup.warnings };
  }

  #repositoryOf(text: string): Repository {
    const repository = this.#options.internet?.repositoryOf?.(parseResticEnv(text, 'the file'));
    if (repository === undefined) throw makeNoBackupsError();
    return repository;
  }

  #startFrom(
    open: () => Promise<Pick<OpenedBackup, 'snapshot'>>,
    request: AddressRequest,
  ): Promise<{ nodeId: string }> {
    this.#assertNoMember();
    return this.#exclusively(async () => {
      const { clock, random, dataDir, route } = this.#options;
      const backup = await open();
      const addresses = nodeAddresses(request, this.#options, interfaceAddresses());
      await assertFree(addresses.listenAddr);
      await this.#forget();
      const directory = raftPath(dataDir);
      const { nodeId, identity, managers } = await restoredManager(backup, { clock, random, addresses, directory });
      await refuseLiveCluster(managers, new GrpcDialer(identity, clock, route));
      await this.#begin(identity, { isAlone: true });
      return { nodeId };
    });
  }

  async leave(force: boolean): Promise<FinalBackup | undefined> {
    const member = this.#member;
    if (member === undefined) throw refused('notMember');
    if (this.#isBusy) throw refused('busy');
    if (member.identity.membership === 'locked' && !force) throw refused('lockedLeaveNeedsForce');
    if ((member.manager !== undefined || member.isWaiting) && !force) throw refused('leaveNeedsForce');
    // Exclusive, or the cleanup could delete the identity of a concurrent `init` or `join`.
    return this.#exclusively(async () => {
      const backup = await member.finalBackup();
      // The port is recorded as this node's, because a restored or upgraded member has no such
      // record yet, and its sockets stay open for a moment after it has left.
      await this.#options.vxlanPorts?.noteUsed(member.info().networks?.state.self?.dataPathPort);
      this.#member = undefined;
      await member.leave().finally(() => this.#forget());
      return backup;
    });
  }

  /**
   * Starts a locked manager. The agent starts again as it would in a new process, which the
   * containers do not notice.
   */
  async unlock(key: string): Promise<void> {
    const member = this.#member;
    if (member === undefined) throw refused('notMember');
    if (member.identity.subject.role === 'worker') throw refused('workerOnly');
    if (member.identity.membership !== 'locked') throw new ClusterError('conflict', 'swarm is not locked');
    await this.#exclusively(async () => {
      const locked = member.identity.current;
      const identity = unlockIdentity(locked, key);
      try {
        await member.stop();
        await this.#run(identity, { isNew: false });
      } catch (error) {
        await this.stop();
        await this.#run(locked, { isNew: false });
        throw error;
      }
    });
  }

  async #join(request: JoinRequest): Promise<{ nodeId: string }> {
    const addresses = nodeAddresses(request, this.#options, interfaceAddresses());
    const token = parseJoinToken(request.joinToken);
    if (request.remoteAddrs.length === 0)
      throw new ClusterError('invalid', 'at least one RemoteAddr is required to join');
    availabilityOf(request.availability);
    const keyPem = generateKey();
    const { issued, remote } = await admission(request, {
      csrPem: createRequest(keyPem),
      token,
      clock: this.#options.clock,
      route: this.#options.route,
    });
    const { nodeId, caPem, certPem, dataPathPort, isEncrypted = false } = issued;
    const managers = [{ nodeId: '', addr: remote }];
    const identity: StoredIdentity = { format: 1, caPem, certPem, keyPem, ...addresses, managers };
    const { vxlanPorts } = this.#options;
    if (request.takesPort !== true && dataPathPort !== undefined)
      await vxlanPorts?.refuseForeign({ dataPathPort, isEncrypted }).catch(async (error: unknown) => {
        await withdraw(identity, this.#options);
        throw error;
      });
    await this.#forget();
    await this.#begin(identity, { isAlone: false, isEncrypted });
    await vxlanPorts?.noteUsed(dataPathPort);
    return { nodeId };
  }

  /** Starts a new membership, and rolls it back completely on failure. */
  async #begin(
    identity: StoredIdentity,
    {
      isAlone,
      ...start
    }: { readonly isAlone: boolean; readonly bootstrap?: Bootstrap; readonly isEncrypted?: boolean },
  ): Promise<void> {
    try {
      await this.#run(identity, { isNew: true, ...start });
    } catch (error) {
      // A joining manager leaves the Raft group first, because a group of two could not remove the
      // second voter once that voter is gone.
      if (!isAlone) await this.#member?.manager?.leave();
      await this.stop();
      if (!isAlone) await withdraw(identity, this.#options);
      await this.#forget();
      if (start.isEncrypted === true) await this.#options.worker.network?.destroy();
      throw error;
    }
  }

  async #run(identity: StoredIdentity, options: Parameters<Membership['start']>[0]): Promise<void> {
    const member = new Membership(this.#options, new MemberIdentity(this.#identities, identity));
    this.#member = member;
    this.#isStopped = false;
    await member.start(options);
  }

  /** Removes what makes this node a member. Images, volumes and logs stay. */
  async #forget(): Promise<void> {
    this.#isStopped = false;
    await this.#identities.remove();
    await removeRaftFiles(this.#options.dataDir);
    await removeTree(join(this.#options.dataDir, 'tasks'));
  }

  #assertNoMember(): void {
    if (this.#member !== undefined) throw refused('alreadyMember');
  }

  async #exclusively<T>(work: () => Promise<T>): Promise<T> {
    if (this.#isBusy) throw refused('busy');
    this.#isBusy = true;
    try {
      return await work();
    } finally {
      this.#isBusy = false;
    }
  }
}

/** Returns when the identity's certificate expires, in ms since the epoch. */
function expiryOf(identity: StoredIdentity): number {
  return Date.parse(new X509Certificate(identity.certPem).validTo);
}

/** Lists the host's routes, or none on failure: the directly attached networks are known anyway. */
async function knownRoutes({ log }: ClusterNodeOptions): Promise<readonly HostNetwork[]> {
  try {
    return await hostRoutes();
  } catch (error) {
    log.warn('asking for the routes of this host', { reason: messageOf(error) });
    return [];
  }
}

/**
 * Refuses a rehearsal on a host that has volumes. They may be a real cluster's only copy, and the
 * rehearsal's tasks would start on them.
 */
async function refuseVolumes({ worker, dataDir }: ClusterNodeOptions): Promise<void> {
  const names = ((await worker.executor.volumes?.list(false)) ?? []).map(({ name }) => name);
  if (names.length === 0) return;
  throw new ClusterError(
    'failed_precondition',
    `a rehearsal needs a host without volumes, because its services would change them, and this one has ${listed(names.sort())}: use another host. If an earlier rehearsal left them, stop the daemon and delete ${dataDir}`,
  );
}
