/** Writes on a disk that is full. */

/**
 * Runs a write that a drain cannot do without, and repeats it with some of the daemon's spare room
 * if the disk is full. The write must bear being repeated.
 */
export type WithSpareRoom = <Result>(write: () => Promise<Result>) => Promise<Result>;

export function isDiskFull(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return code === 'ENOSPC' || code === 'EDQUOT';
}
