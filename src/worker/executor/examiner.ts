/** The port through which a node measures its host for `tscluster doctor`. */
import type { NodeFacts, ProbeResult } from '../../model/messages/doctor.ts';

export interface ProbeTargets {
  readonly nodeIds: readonly string[];
  /** Those of `nodeIds` that have the keys of encrypted networks. */
  readonly encryptedIds: readonly string[];
}

export interface Examination {
  readonly facts: NodeFacts;
  /**
   * Sends test packets. What passed in an earlier call is not tried again. Absent: the node can
   * send none.
   */
  readonly probe?: (targets: ProbeTargets) => Promise<ProbeResult>;
}

/**
 * Examines this node, which then answers the packets of `nodeIds` until `ended` aborts. Errors:
 * `conflict` while another examination lasts.
 */
export type Examiner = (nodeIds: readonly string[], ended: AbortSignal) => Promise<Examination>;
