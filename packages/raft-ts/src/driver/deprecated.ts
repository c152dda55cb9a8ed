/**
 * The methods that `RaftNode` keeps from the package's first release. They are built on its other
 * methods.
 */
import type { ConfChange, ConfState, NodeId, Status } from '../core/types.ts';
import type { Runtime } from '../ports.ts';
import { ProposalDropped } from './errors.ts';

/** Options that are accepted and have no effect. */
export interface DeprecatedOptions {
  /** @deprecated Every read asks a quorum, which needs no clocks. */
  readonly leaseReads?: boolean;
  /** @deprecated See `leaseReads`. */
  readonly leaseMarginMs?: number;
}

export interface PromoteOptions {
  readonly maxLag?: number;
  readonly signal?: AbortSignal;
}

interface Node {
  status(): Status;
  waitCaughtUp(id: NodeId, options: PromoteOptions): Promise<void>;
  changeMembers(change: ConfChange, options: PromoteOptions): Promise<ConfState>;
  transferLeadership(): Promise<NodeId>;
}

interface Timing {
  readonly runtime: Runtime;
  readonly tickMs: number;
  readonly electionTicks: number;
}

const promotionsMax = 60;
const passingReasons: readonly string[] = ['conf-pending', 'conf-invalid', 'transferring'];

/**
 * Makes a learner a voter once it has caught up. If another change or a transfer is under way, this
 * waits and tries again.
 */
export async function promote(node: Node, id: NodeId, options: PromoteOptions & Timing): Promise<ConfState> {
  const { runtime, tickMs, electionTicks, ...ask } = options;
  for (let attempt = 1; ; attempt++) {
    await node.waitCaughtUp(id, ask);
    const { conf } = node.status();
    if (conf.voters.includes(id) && conf.outgoing.length === 0) return conf;
    try {
      return await node.changeMembers({ transition: 'auto', ops: [{ op: 'voter', id }] }, ask);
    } catch (error) {
      const passes = error instanceof ProposalDropped && passingReasons.includes(error.reason);
      if (!passes || attempt === promotionsMax) throw error;
    }
    await new Promise<void>((resolve) => runtime.setTimer(tickMs * electionTicks, resolve));
  }
}

/**
 * Transfers the leadership before the node closes, and never rejects. A dropped transfer is tried
 * again, because a leader that has just won knows no successor yet.
 */
export async function handOver(node: Node, { runtime, tickMs, electionTicks }: Timing): Promise<void> {
  for (let attempt = 0; attempt < electionTicks; attempt++) {
    const { role, conf, id } = node.status();
    if (role !== 'leader' || conf.voters.every((voter) => voter === id)) return;
    const outcome = await node.transferLeadership().catch((error: unknown) => error);
    if (!(outcome instanceof ProposalDropped)) return;
    await new Promise<void>((resolve) => runtime.setTimer(tickMs, resolve));
  }
}
