/**
 * The disk does not return what was written. The node must not start: it may have lost entries or
 * votes on which others rely. Repair the disk, or remove the member and let it join under a new id.
 */
export class LogCorrupt extends Error {
  override readonly name = 'LogCorrupt';
  /**
   * What is wrong with which file, without advice. This is for a host that gives its own advice.
   */
  readonly damage?: string;

  constructor(message?: string, options?: ErrorOptions & { readonly damage?: string }) {
    super(message, options);
    if (options?.damage !== undefined) this.damage = options.damage;
  }
}

/** A file has a format that only a later version reads. */
export class NewerFormat extends LogCorrupt {
  constructor(path: string) {
    super(`${path} was written by a newer version: start that version again. Nothing was changed`);
  }
}

/**
 * Throws when `head` begins with the magic word of a later format. The last character of `magic` is
 * the format's number.
 */
export function refuseNewer(path: string, head: Uint8Array, magic: Uint8Array): void {
  const last = magic.length - 1;
  const [own = 0, found = 0] = [magic[last], head[last]];
  const isLater = found > own && found <= '9'.charCodeAt(0);
  if (isLater && magic.every((byte, at) => at === last || head[at] === byte)) throw new NewerFormat(path);
}

/**
 * The checksums are correct, but the sealer cannot open the bytes. Most likely the key is wrong.
 */
export class SealBroken extends Error {
  override readonly name = 'SealBroken';
}

/** The received bytes do not match the snapshot's id. Receive the snapshot again from the start. */
export class SnapshotMismatch extends Error {
  override readonly name = 'SnapshotMismatch';
}

const advice =
  'Nothing was changed. Repair the disk so that it gives back these very bytes, or remove this member from the cluster ' +
  'and let it join with an empty directory under a new id; it must not vote after forgetting what it acknowledged';

export function logCorrupt(what: string, cause?: unknown): LogCorrupt {
  return new LogCorrupt(`Cannot open log: ${what}. ${advice}`, { damage: what, ...(cause !== undefined && { cause }) });
}
