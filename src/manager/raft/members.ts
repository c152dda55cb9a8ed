/**
 * The members of the Raft group. Raft knows them by numbers, and the cluster by node ids and
 * addresses. Every node learns a member's node id and address from the context of the membership
 * entry that added the member, and from the header of snapshots.
 */
import type { ConfState, NodeId } from 'raft-ts';
import { emptyConf } from 'raft-ts';

export interface Member {
  readonly raftId: NodeId;
  readonly nodeId: string;
  readonly addr: string;
}

export class Members {
  #conf: ConfState = emptyConf;
  #byRaftId = new Map<NodeId, Member>();
  /** Members that the leader has named and the local log has not reached yet. */
  #announced: readonly Member[] = [];

  constructor(initial: readonly Member[]) {
    this.#set(initial);
  }

  get conf(): ConfState {
    return this.#conf;
  }

  list(): readonly Member[] {
    return [...this.#byRaftId.values()];
  }

  get(raftId: NodeId): Member | undefined {
    return this.#byRaftId.get(raftId);
  }

  byNodeId(nodeId: string): Member | undefined {
    return this.list().find((member) => member.nodeId === nodeId);
  }

  /** Returns the addresses of all other members, for the transport. */
  peers(self: NodeId): ReadonlyMap<NodeId, string> {
    const all = [...this.#announced, ...this.list()];
    return new Map(all.flatMap(({ raftId, addr }) => (raftId === self ? [] : [[raftId, addr] as const])));
  }

  /** Adds the addresses of unknown members to `peers`, until the log names them. */
  announce(members: readonly Member[]): void {
    this.#announced = members.filter(({ raftId }) => !this.#byRaftId.has(raftId));
  }

  /** Updates the members after a membership entry was applied. */
  configured(conf: ConfState, context: Uint8Array | undefined): void {
    const added = context === undefined ? undefined : decodeContext(context);
    this.#conf = conf;
    this.#set(added === undefined ? this.list() : [...this.list().filter((one) => one.raftId !== added.raftId), added]);
    for (const raftId of this.#byRaftId.keys()) if (!isIn(conf, raftId)) this.#byRaftId.delete(raftId);
  }

  restored(conf: ConfState, members: readonly Member[]): void {
    this.#conf = conf;
    this.#byRaftId.clear();
    this.#set(members);
  }

  /** Replaces the members, and sorts them by Raft id, so that every member shows the same list. */
  #set(members: readonly Member[]): void {
    const sorted = [...members].sort((a, b) => a.raftId - b.raftId);
    this.#byRaftId = new Map(sorted.map((member) => [member.raftId, member]));
    this.announce(this.#announced);
  }
}

export function isIn(conf: ConfState, raftId: NodeId): boolean {
  const { voters, outgoing, learners, learnersNext } = conf;
  return [voters, outgoing, learners, learnersNext].some((ids) => ids.includes(raftId));
}

export function encodeContext(member: Member): Uint8Array {
  return Buffer.from(JSON.stringify(member), 'utf8');
}

/**
 * Reads the member in an entry's context. An invalid context gives undefined, so that every member
 * ignores it.
 */
function decodeContext(context: Uint8Array): Member | undefined {
  try {
    return asMember(JSON.parse(Buffer.from(context).toString('utf8')));
  } catch {
    return undefined;
  }
}

/** Reads the members in a snapshot's header. */
export function membersOf(value: unknown): readonly Member[] {
  return Array.isArray(value) ? value.flatMap((one: unknown) => asMember(one) ?? []) : [];
}

function asMember(value: unknown): Member | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const { raftId, nodeId, addr } = value as Record<string, unknown>;
  if (typeof raftId !== 'number' || typeof nodeId !== 'string' || typeof addr !== 'string') return undefined;
  return { raftId, nodeId, addr };
}

/** Whether a majority of the voters would be reachable without `raftId`. */
export function keepsQuorum(conf: ConfState, raftId: NodeId, isReachable: (id: NodeId) => boolean): boolean {
  if (!conf.voters.includes(raftId)) return true;
  const left = conf.voters.filter((id) => id !== raftId);
  const reachable = left.filter(isReachable).length;
  return left.length > 0 && reachable > left.length / 2;
}
