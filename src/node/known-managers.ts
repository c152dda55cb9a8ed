/** The managers that a member knows, and keeps on disk for its next start. */
import { ClusterError } from '../lib/errors.ts';
import type { ManagerPeer } from '../model/assignment.ts';
import type { LocalWorker } from './local-worker.ts';
import type { MemberIdentity } from './member-identity.ts';
import { type Waiting, waitUntil } from './wait.ts';

export interface KnownManagersOptions extends Waiting {
  readonly identity: MemberIdentity;
  readonly worker: () => LocalWorker;
  /** The members of the Raft group. Undefined on a worker. */
  readonly peers: () => readonly ManagerPeer[] | undefined;
  /** Runs `work` after the other changes of the identity. */
  readonly serially: (work: () => Promise<void>) => void;
}

const sessionLimitMs = 15_000;

export class KnownManagers {
  readonly #options: KnownManagersOptions;

  constructor(options: KnownManagersOptions) {
    this.#options = options;
  }

  list(): readonly ManagerPeer[] {
    return this.#options.peers() ?? this.#options.identity.current.managers;
  }

  remember(managers: readonly ManagerPeer[]): void {
    const { identity, serially } = this.#options;
    if (managers.length === 0) return;
    serially(async () => {
      if (JSON.stringify(identity.current.managers) === JSON.stringify(managers)) return;
      identity.current = { ...identity.current, managers };
      await identity.save();
    });
  }

  /** Errors: `unavailable` when no session follows. */
  async lookFor(addrs: readonly string[]): Promise<void> {
    const worker = this.#options.worker();
    const known = this.list().filter(({ addr }) => !addrs.includes(addr));
    const managers = [...addrs.map((addr) => ({ nodeId: '', addr })), ...known];
    worker.setManagers(managers);
    this.remember(managers);
    if (await waitUntil(this.#options, sessionLimitMs, () => worker.connected())) return;
    throw new ClusterError(
      'unavailable',
      `This node belongs to the cluster, and its containers go on, but it finds no leader: does a manager at ${addrs.join(', ')} run, and can this node reach it?`,
    );
  }
}
