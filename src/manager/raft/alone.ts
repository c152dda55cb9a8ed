/**
 * Opens a member's files as a single-member group, treating the whole log as committed. Used to
 * verify backups and to save a group's final state.
 */
import type { Transport } from 'raft-ts';
import type { FileSystem } from 'raft-ts/wal';
import type { Clock } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import type { DataKey } from '../../pki/sealer.ts';
import { MemoryStore } from '../store/store.ts';
import { RaftMember } from './member.ts';
import type { Member } from './members.ts';
import { raftRuntime } from './runtime.ts';
import { openRaftStorage } from './storage.ts';

export interface AloneOptions {
  readonly self: Member;
  readonly directory: string;
  readonly dataKeys: readonly DataKey[];
  /** Default: the host's file system. */
  readonly fileSystem?: FileSystem;
  /**
   * Lets tests shorten the election. A daemon must not set it: on a slow disk, its own vote would
   * never be durable in time.
   */
  readonly tickMs?: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

/**
 * Opens a member's files as a group of one, and returns its store once the whole log is applied.
 */
export async function openAlone({ self, clock, random, log, tickMs, ...files }: AloneOptions): Promise<{
  readonly store: MemoryStore;
  close(): Promise<void>;
}> {
  const store = new MemoryStore({ now: () => clock.now() });
  const ports = { ...openRaftStorage({ ...files, random }), transport, runtime: raftRuntime(clock, random) };
  const alone = { bootstrap: false, forceNewCluster: true, ...defined({ tickMs }) };
  const member = await RaftMember.open({ self, store, ports, clock, log, ...alone });
  const close = () => member.close({ transfer: false });
  try {
    await elected(member);
    await member.readBarrier();
  } catch (error) {
    await close();
    throw error;
  }
  return { store, close };
}

function elected(member: RaftMember): Promise<void> {
  return new Promise((resolve, reject) => {
    member.onFault(reject);
    member.onLeadership((isLeader) => isLeader && resolve());
    if (member.isLeader()) resolve();
  });
}

/** A no-op transport: there are no peers. */
const transport: Transport = {
  send: () => {},
  sendSnapshot: () => Promise.reject(new Error('this member is alone')),
  setPeers: () => {},
  onMessages: () => {},
  onUnreachable: () => {},
  onSnapshot: () => {},
  close: () => Promise.resolve(),
};
