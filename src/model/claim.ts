/** Where local volumes live. `design/volumes.md` has the reasons. */

/**
 * A node's folder of a volume is the one that these slots use. The node's object holds its claims.
 *
 * 1. A task that owns a volume runs only on the node of its claim, or waits.
 * 2. A slot without a claim joins the claim of that name, or adopts a folder that has none. Only a
 *    writer that is pinned apart from the others gets a second folder. Readers follow writers.
 * 3. The transaction that assigns the first task reserves the claim. It binds when the node reports
 *    the folder, and only then does the container start. No node makes a bound folder anew.
 * 4. A task does not start while a departing writer of its folder may still run.
 * 5. A move, an import, a restore, `task move` or an expired failover delay gives the claim a
 *    higher generation, and maybe another node. The node writes it beside the files before a task
 *    starts on them.
 * 6. Of the folders of one lineage, the highest generation has the claim. So the disks correct a
 *    restored store, and no claim is made until all nodes have reported theirs.
 * 7. Deleting the volume ends its claim. Removing its node marks it lost, and rule 2 applies again.
 *
 * Replicas that share a name own nothing: their claim only says which node they prefer.
 */
export interface Claim {
  readonly volume: string;
  readonly state: ClaimState;
  /** Such as `db.1`. Names, because a service that is created again has the same data. */
  readonly slots: readonly string[];
  /** Absent: no task has owned the folder yet. */
  readonly stamp?: Stamp;
  /** Its node was down in a recovered store, so it may have been replaced without hearing of it. */
  readonly isDoubtful?: true;
}

/**
 * `reserved`: for an assigned task, and void without one. `chosen`: a user wants an empty volume
 * here. `bound`: the folder exists. `missing`: it should, and the node's last report lacks it.
 */
export type ClaimState = 'reserved' | 'chosen' | 'bound' | 'missing';

export interface Stamp {
  /**
   * Folders that replace each other have the same. Those of writers that are pinned apart differ.
   */
  readonly lineage: string;
  /** From a counter of the cluster. 0: derived from an earlier release, and not yet on the disk. */
  readonly generation: number;
  /** Only on a disk: the claim has gone on to another node, with this generation. */
  readonly supersededBy?: number;
}

export interface LostClaim extends Claim {
  /** Of the removed node. */
  readonly hostname: string;
}

/** What a node has to know of a claim before it starts a task. */
export interface TaskClaim {
  readonly volume: string;
  /** The node rejects the task instead of making the folder. */
  readonly mustExist?: true;
  /** The step that the task may not take yet. */
  readonly holds?: 'prepare' | 'start';
}

export interface VolumeStamp {
  readonly volume: string;
  readonly stamp: Stamp;
}

/** A stamp on a disk only moves forward, whatever a restored or deposed leader says. */
export function isLater(stamp: Stamp, present: Stamp | undefined): boolean {
  return latestOf(stamp) > latestOf(present);
}

export function latestOf(stamp: Stamp | undefined): number {
  return stamp?.supersededBy ?? stamp?.generation ?? 0;
}

/** Nodes that report this kind keep claims when they lead, and stamps beside their files. */
export const claimsKind = 'volume claims';
export const claimSlotsMax = 256;
export const lostClaimsMax = 1_000;
