/** Everything that the findings of `tscluster doctor` are made of. */
import type { RaftMemberInfo } from '../../model/control.ts';
import type { Finding, NodeFacts, ProbeResult } from '../../model/doctor.ts';
import type { Node } from '../../model/objects.ts';

export interface ClusterFacts {
  /** The hostname of the manager that was asked. */
  readonly manager: string;
  readonly members: readonly RaftMemberInfo[];
  /** What `info` says of certificates. */
  readonly certificateWarnings: readonly string[];
  readonly nodes: readonly Examined[];
}

export interface Examined extends NodeFacts {
  readonly node: Node;
  readonly name: string;
  /** Why it has not answered everything. Absent: it has, or it was not asked. */
  readonly failure?: { readonly isTooOld: boolean; readonly message: string };
  /** How far its clock is ahead of this manager's, give or take `errorMs`. */
  readonly clock?: { readonly aheadMs: number; readonly errorMs: number };
  readonly probed?: ProbeResult;
}

export function on(name: string, ...commands: readonly string[]): Finding['remedy'] {
  return commands.map((run) => ({ on: name, run }));
}

/** The daemon then reads its host again and repairs it. No container stops. */
export const restart = 'systemctl restart tscluster';

export function namesOf(nodes: readonly Pick<Examined, 'name'>[]): string {
  return new Intl.ListFormat('en-GB').format(nodes.map(({ name }) => name));
}
