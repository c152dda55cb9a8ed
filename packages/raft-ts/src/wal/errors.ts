/**
 * The disk does not return what was written. The node must not start: it may have lost entries or
 * votes on which others rely. Repair the disk, or remove the member and let it join under a new id.
 */
export class LogCorrupt extends Error {
  override readonly name = 'LogCorrupt';
  /** What is wrong with which file, without advice: for a host that gives its own. */
  readonly damage?: string;

  constructor(message?: string, options?: ErrorOptions & { readonly damage?: string }) {
    super(message, options);
    if (options?.damage !== undefined) this.damage = options.damage;
  }
}

/**
 * The checksums are correct, but the sealer cannot open the bytes. Most likely the key is wrong.
 */
export class SealBroken extends Error {
  override readonly name = 'SealBroken';
}

/** The received bytes do not match the snapshot's id. Receive it again from the start. */
export class SnapshotMismatch extends Error {
  override readonly name = 'SnapshotMismatch';
}

const advice =
  'Nothing was changed. Repair the disk so that it gives back these very bytes, or remove this member from the cluster ' +
  'and let it join with an empty directory under a new id; it must not vote after forgetting what it acknowledged';

export function logCorrupt(what: string, cause?: unknown): LogCorrupt {
  return new LogCorrupt(`Cannot open log: ${what}. ${advice}`, { damage: what, ...(cause !== undefined && { cause }) });
}
