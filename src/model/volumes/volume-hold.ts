/** The record that a volume's files are being replaced. `design/volumes.md` has the reasons. */

/**
 * Reserves a volume for a restore or an import. While the hold lasts, no task starts on the copies
 * of the nodes `to` and `from`, and no other command touches the volume. The cluster object stores
 * the hold.
 */
export interface VolumeHold {
  readonly id: string;
  readonly by: 'restore' | 'import';
  readonly volume: string;
  /** The id of the node that gets the files. */
  readonly to: string;
  /** The id of another node, whose files the tasks use until then. */
  readonly from?: string;
  /**
   * The operation has failed or lost its leader. `manager/volumes/holds.ts` ends the hold once the
   * node has taken or dropped the files, is down, or stays silent.
   */
  readonly isAbandoned?: true;
}

/** Returns the nodes whose copies the hold covers. */
export function listHeldNodeIds({ to, from }: Pick<VolumeHold, 'to' | 'from'>): readonly string[] {
  return from === undefined || from === to ? [to] : [to, from];
}

export const volumeHoldsMax = 256;
