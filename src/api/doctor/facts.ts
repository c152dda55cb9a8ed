/** Everything that the findings of `tscluster doctor` are made of. */
import type { RaftMemberInfo } from '../../model/messages/control.ts';
import type { Finding, NodeFacts, ProbeResult, Traffic } from '../../model/messages/doctor.ts';
import type { Node } from '../../model/objects.ts';

export interface ClusterFacts {
  /** The hostname of the manager that was asked. */
  readonly manager: string;
  readonly members: readonly RaftMemberInfo[];
  /** What `info` says of certificates. */
  readonly certificateWarnings: readonly string[];
  /** Absent: there is no route. */
  readonly routeFaults?: readonly string[] | undefined;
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

/** How a node's own reports about its firewall name each kind of traffic. */
const trafficWords: Readonly<Record<Traffic, RegExp>> = {
  names: / blocks the DNS /,
  forwarding: / blocks what this host forwards /,
  overlay: / blocks udp\//,
  encrypted: / blocks ESP /,
};

/** The commands at the end of such a report. */
export function commandsIn(message: string): readonly string[] {
  return /^firewall: .*?\. Run[^:]*: (.+)$/.exec(message)?.[1]?.split(' && ') ?? [];
}

/** Those for the rule that the node has found itself, or else those for all of its firewall. */
export function admitCommands({ node, network }: Examined, traffic: Traffic): readonly string[] {
  const reported = (node.networkProblems ?? [])
    .filter(({ message }) => trafficWords[traffic].test(message))
    .flatMap(({ message }) => commandsIn(message));
  return reported.length > 0 ? [...new Set(reported)] : (network?.admit[traffic] ?? []);
}
