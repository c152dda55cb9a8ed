/**
 * A simulated manager: the real manager over the real Raft driver, on a simulated disk and network.
 */

import { sleep } from '../../src/lib/clock.ts';
import { ClusterError, messageOf } from '../../src/lib/errors.ts';
import { newNode } from '../../src/manager/ca/ca.ts';
import type { Internet } from '../../src/manager/internet.ts';
import { migrationCount } from '../../src/manager/legacy/migrate.ts';
import { Manager } from '../../src/manager/manager.ts';
import { MembershipGuard } from '../../src/manager/raft/guard.ts';
import { joinGroup } from '../../src/manager/raft/join.ts';
import { RaftMember, type RaftPorts } from '../../src/manager/raft/member.ts';
import type { Member } from '../../src/manager/raft/members.ts';
import { raftRuntime } from '../../src/manager/raft/runtime.ts';
import { seedGroup } from '../../src/manager/raft/seed.ts';
import type { Store } from '../../src/manager/store/port.ts';
import { MemoryStore } from '../../src/manager/store/store.ts';
import { defaultClusterSpec } from '../../src/model/defaults.ts';
import { readableKinds } from '../../src/model/kinds.ts';
import { rewriteInPlace } from '../../src/node/recovery/in-place.ts';
import { recordRecovery } from '../../src/node/recovery/recovery.ts';
import type { Present } from '../../src/node/recovery/undone.ts';
import { openBackup } from '../../src/pki/backup.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { memoryDescription } from '../../src/worker/executor/memory.ts';
import type { HostBlobs } from './blobs.ts';
import { clusterId, createDialer } from './dialer.ts';
import type { ManagerAgent } from './manager-agent.ts';
import { ManagerDisk } from './manager-disk.ts';
import { ProcessClock } from './process-clock.ts';
import type { World } from './world.ts';

interface Process {
  readonly clock: ProcessClock;
  readonly store: MemoryStore;
  readonly raft: RaftMember;
  readonly manager: Manager;
}

/** On disk since the node became a member. */
interface RaftIdentity {
  readonly raftId: number;
  readonly members: readonly Member[];
  /** See `Group`. */
  readonly recoveredAt: number;
  /** The other members are lost: start as the only member. */
  readonly isAlone?: true;
}

/** Opens the backups of simulated clusters. */
const managerToken = `SWMTKN-1-${'0'.repeat(50)}-${'0'.repeat(25)}`;

const noRoot = { certPem: 'simulated', keyPem: 'simulated' };

export class ManagerHost {
  /** Absent: its managers order no certificate. */
  internet: ((clock: ProcessClock) => Internet) | undefined;
  readonly name: string;
  readonly disk: ManagerDisk;
  /** Absent: this host stores no images. */
  blobs: HostBlobs | undefined;
  /** Set where this host also runs containers. */
  agent: ManagerAgent | undefined;
  readonly #world: World;
  /** Until it has founded the group. */
  #founder: boolean;
  #identity: RaftIdentity | undefined;
  /** The latest group that this node has heard of. */
  #latest = 0;
  #process: Process | undefined;
  #starting: ProcessClock | undefined;

  constructor(world: World, number: number) {
    this.name = `m${number}`;
    this.#world = world;
    this.#founder = number === 1;
    this.disk = new ManagerDisk(world);
  }

  /** Whether every sync takes long. */
  slowDisk(slow: boolean): void {
    this.disk.slow = slow;
    this.agent?.slowDisk(slow);
  }

  get process(): Process | undefined {
    return this.#process;
  }

  get alive(): boolean {
    return this.#process !== undefined || this.#starting !== undefined;
  }

  get raftId(): number | undefined {
    return this.#identity?.raftId;
  }

  /** The Raft group that it is in, or wants to be in. */
  get group(): number {
    return this.#identity?.recoveredAt ?? this.#latest;
  }

  get addr(): string {
    return `${this.name}:2377`;
  }

  async start(): Promise<void> {
    if (this.alive) return;
    const clock = new ProcessClock(this.#world.clock, this.name, { skewMs: this.#world.skewOf(this.name) });
    this.#starting = clock;
    this.#world.network.boot(this.name);
    clock.tieTo(() => this.agent?.clock);
    this.agent?.start();
    this.#identity ??= this.#founder ? { raftId: 1, members: [], recoveredAt: 0 } : await this.#join(clock);
    await this.#open(clock, this.#identity);
  }

  async #open(clock: ProcessClock, identity: RaftIdentity): Promise<void> {
    const { random } = this.#world;
    const { recoveredAt, isAlone = false } = identity;
    const checkers = this.#world.checkersOf(recoveredAt);
    const log = this.#world.logOf(this.name);
    const store = new MemoryStore({ now: () => clock.now(), defer: (run) => clock.defer(run) });
    store.subscribe((commit) => checkers.committed(this.name, commit, store.view));
    const ports: RaftPorts = {
      ...this.disk.session(),
      transport: this.#world.busOf(recoveredAt).join(identity.raftId),
      runtime: raftRuntime(clock, random),
    };
    const self = { raftId: identity.raftId, nodeId: this.name, addr: this.addr };
    const options = {
      bootstrap: this.#founder,
      forceNewCluster: isAlone,
      members: identity.members,
      snapshotEveryEntries: 60,
      keepEntries: 20,
    };
    const raft = await RaftMember.open({ self, store, ports, clock, log, ...options });
    if (!clock.alive) return;
    this.#identity = { raftId: identity.raftId, members: identity.members, recoveredAt };
    raft.onFault((fault) => this.#world.fail(`${this.name} stopped: ${fault.message}`));
    raft.onLeadership((isLeader, leader) => {
      this.agent?.followLeader(leader);
      this.#world.trace(
        `${this.name} ${isLeader ? `leads in term ${raft.status().term}` : `follows ${leader?.nodeId ?? 'nobody'}`}`,
      );
    });
    const manager = new Manager({
      nodeId: this.name,
      store,
      consensus: raft,
      blobs: this.blobs?.open(clock),
      internet: this.internet?.(clock),
      dialer: createDialer(this.#world, clock),
      clock,
      random,
      log,
      recoveredAt,
      onLaterGroup: ({ recoveredAt: later }) => this.#follow(process, later),
      bootstrap: recoveredAt > 0 ? recordRecovery(self, recoveredAt) : (target: Store) => this.#bootstrap(target),
    });
    manager.start();
    const process = { clock, store, raft, manager };
    this.#process = process;
    this.#starting = undefined;
    const members = this.#others().map((addr) => ({ raftId: 0, nodeId: '', addr }));
    const dialer = createDialer(this.#world, clock);
    const obsolete = (later: number) => this.#follow(process, later);
    new MembershipGuard({ raft, self, members, dialer, clock, log, recoveredAt, obsolete }).start();
  }

  #follow(process: Process, later: number): void {
    this.#latest = Math.max(this.#latest, later);
    process.clock.defer(() => this.#startAnew(process)); // it answers first
  }

  /** Like `tscluster recover`: continues from the local log as the only member. */
  async recover(): Promise<void> {
    const identity = this.#identity;
    if (identity === undefined) throw new Error(`${this.name} is no member`);
    this.crash();
    this.#latest = this.#world.newGroup();
    this.#identity = { raftId: identity.raftId, members: [], recoveredAt: this.#latest, isAlone: true };
    await this.start();
  }

  /**
   * Like `tscluster restore` on a machine that replaces this one. `isNewNode`: the backup does not
   * know its id, as with a real one. Only a host with an agent can then report. With
   * `present`, the restore is one in place.
   */
  async restore(file: Uint8Array, isNewNode = false, present?: Present): Promise<void> {
    this.crash();
    const { clock } = this.#world;
    const store = new MemoryStore({ proposer: null, now: () => clock.now() });
    await store.restore(openBackup(file, managerToken).snapshot());
    if (isNewNode) await store.transact((tx) => tx.remove('node', this.name));
    if (present !== undefined) await rewriteInPlace(store, { nodeId: this.name, madeAt: 0, present });
    const raftId = store.view.cluster()?.nextRaftId ?? 0;
    this.#founder = false;
    this.disk.wipe();
    const self = { raftId, nodeId: this.name, addr: this.addr };
    await seedGroup(this.disk.session(), self, store);
    this.#latest = this.#world.newGroup();
    this.#identity = { raftId, members: [], recoveredAt: this.#latest, isAlone: true };
    await this.start();
  }

  /** Rejoins with a new id and empty state after removal from the Raft group. */
  #startAnew(process: Process): void {
    if (this.#process !== process) return;
    this.#world.trace(`${this.name} is no member any more and joins again`);
    this.kill();
    this.loseLog();
    this.#world.run(this.start());
  }

  /** The log is gone, so the next start joins under a new id. */
  loseLog(): void {
    this.#identity = undefined;
    this.#founder = false;
    this.disk.wipe();
  }

  /** Returns the function that puts the disk of the stopped host back to its state of now. */
  async image(): Promise<() => void> {
    const identity = this.#identity;
    const files = await this.disk.copy();
    return () => {
      this.#identity = identity;
      this.disk.files = files;
    };
  }

  #others(): readonly string[] {
    return this.#world.managers.filter((host) => host !== this).map((host) => host.addr);
  }

  /** A message reaches the process that runs now. */
  arrive(deliver: () => void): void {
    (this.#process?.clock ?? this.#starting)?.enter(deliver);
  }

  /** Retries joining until it is a member, as a promoted node does. */
  async #join(clock: ProcessClock): Promise<RaftIdentity> {
    const dialer = createDialer(this.#world, clock);
    for (;;) {
      try {
        const known = { known: this.#others(), addr: this.addr, recoveredAt: this.#latest };
        return { recoveredAt: 0, ...(await joinGroup({ dialer, clock, ...known, check: () => {} })) };
      } catch (error) {
        if (!(error instanceof ClusterError)) throw error;
        this.#world.trace(`${this.name} cannot join yet: ${messageOf(error)}`);
        await sleep(clock, 2_000);
      }
    }
  }

  get clock(): ProcessClock | undefined {
    return this.#process?.clock;
  }

  /** Power loss: the process dies and unsynced writes are lost. */
  crash(): void {
    this.#end();
    this.#world.network.powerOff(this.name);
    this.agent?.powerOff();
    if (this.#world.sabotage.emptyDisks === true) this.disk.wipe();
  }

  /** The process dies. */
  kill(): void {
    this.#end();
    this.#world.network.reset(this.name);
  }

  /** SIGTERM: leadership is handed over first. */
  stop(): Promise<void> {
    return this.agent?.stop() ?? this.stopManager();
  }

  async stopManager(): Promise<void> {
    const process = this.#process;
    // One that still joins has nothing to hand over.
    if (process === undefined) return this.alive ? this.kill() : undefined;
    const close = async () => {
      await process.manager.stop();
      await process.raft.close({ transfer: true });
    };
    await Promise.race([close(), process.clock.killed]);
    if (this.#process !== process) return; // power was lost meanwhile
    this.kill();
  }

  #end(): void {
    this.#process?.clock.kill();
    this.#starting?.kill();
    this.#process = undefined;
    this.#starting = undefined;
    if (this.#identity !== undefined) this.#world.busOf(this.group).leave(this.#identity.raftId);
    this.disk.crash();
  }

  async #bootstrap(store: Store): Promise<void> {
    const { root, hasOperator, clock } = this.#world;
    // The operator's notifier reads the root's certificate.
    const authority = root ?? (hasOperator ? createAuthority(clock.now()) : noRoot);
    await store.transact((tx) => {
      if (tx.cluster() !== undefined) return;
      tx.create('cluster', {
        id: clusterId,
        spec: defaultClusterSpec,
        rootCa: { ...authority, joinTokens: { worker: 'w', manager: managerToken } },
        removedNodes: {},
        nextRaftId: 2,
        convertedUpTo: migrationCount,
      });
      for (const { name, agent } of this.#world.managers)
        tx.create('node', {
          ...newNode(name, 'manager', agent === undefined ? 'drain' : 'active', tx.now),
          // Most managers have no agent here that could report it.
          description: { ...memoryDescription, hostname: name, reads: readableKinds() },
        });
      for (const { name } of this.#world.agents)
        if (tx.get('node', name) === undefined) tx.create('node', newNode(name, 'worker', 'active', tx.now));
    });
  }
}
