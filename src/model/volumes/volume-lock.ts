/** The record that a volume's files are being replaced. `design/volumes.md` has the reasons. */

/**
 * Reserves a volume for a restore or an import. While the lock lasts, no task starts on the copies
 * of the nodes `to` and `from`, and no other command touches the volume. The cluster object stores
 * the lock.
 */
export interface VolumeLock {
  readonly id: string;
  readonly by: 'restore' | 'import';
  readonly volume: string;
  /** The id of the node that gets the files. */
  readonly to: string;
  /** The id of another node, whose files the tasks use until then. */
  readonly from?: string;
  /**
   * The operation has failed or lost its leader. `manager/volumes/locks.ts` ends the lock once the
   * node has taken or dropped the files, is down, or stays silent.
   */
  readonly isAbandoned?: true;
}

/** Returns the nodes whose copies the lock covers. */
export function listLockedNodeIds({ to, from }: Pick<VolumeLock, 'to' | 'from'>): readonly string[] {
  return from === undefined || from === to ? [to] : [to, from];
}

export const volumeLocksMax = 256;
