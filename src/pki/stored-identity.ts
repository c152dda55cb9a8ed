import type { DataKey } from './sealer.ts';

/** `version` is that of the cluster object with the key. Without autolock the key is empty. */
export interface UnlockKey {
  readonly key: string;
  readonly version: number;
}

/** What this node keeps on disk to be the same member of its cluster after a restart. */
export interface StoredIdentity {
  readonly format: 1;
  readonly caPem: string;
  readonly certPem: string;
  /** Empty while `sealed` is set. */
  readonly keyPem: string;
  /** `keyPem` and `raft` in encrypted form, while a manager waits for its unlock key. */
  readonly sealed?: string;
  /** The key that seals `keyPem` and `raft`. The file omits the key itself. */
  readonly unlock?: UnlockKey;
  readonly listenAddr: string;
  readonly advertiseAddr: string;
  /** The IP address for traffic between containers. Absent: the advertised one. */
  readonly dataPathAddr?: string;
  /**
   * Present on a manager: its Raft id, the members at the time it joined, and the keys of its log
   * and snapshots, newest first. There are several keys while files with an older key are being
   * replaced.
   */
  readonly raft?: {
    readonly id: number;
    readonly dataKeys: readonly DataKey[];
    readonly members: readonly { readonly raftId: number; readonly nodeId: string; readonly addr: string }[];
    /**
     * When the cluster was recovered or restored to this Raft group. Absent: this is the cluster's
     * first group.
     */
    readonly recoveredAt?: number;
    /**
     * This member is to continue as the group's only member, because the others are lost. Absent
     * once it has done so.
     */
    readonly isAlone?: true;
  };
  readonly managers: readonly { readonly nodeId: string; readonly addr: string }[];
  /**
   * The last recovery of the cluster that this node knows. It follows no manager of an earlier Raft
   * group.
   */
  readonly recoveredAt?: number;
  /** A manager said that this node was removed from the cluster. */
  readonly removed?: true;
}
