/**
 * A backup: the whole state of the cluster in one encrypted file. The first line is JSON, the rest
 * is the packed snapshot, encrypted with a key of its own. The first line has that key, encrypted
 * once for each secret that opens the file: the join token of managers, and the unlock key if there
 * is one. Both secrets already give access to the whole cluster (`design/recovery.md`).
 */
import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto';
import { gunzipSync, gzipSync } from 'node:zlib';
import { ClusterError, invalid } from '../lib/errors.ts';
import type { Cluster } from '../model/objects.ts';
import { createSealer, type Sealer } from './sealer.ts';

interface Head {
  readonly tscluster: 'backup';
  readonly format: number;
  readonly clusterId: string;
  /** Ms since the epoch. */
  readonly madeAt: number;
  /** The file's key, encrypted for each secret. */
  readonly keys: readonly string[];
}

export interface OpenedBackup extends Pick<Head, 'clusterId' | 'madeAt'> {
  /** For `MemoryStore.restore`. */
  snapshot(): AsyncIterable<Uint8Array>;
}

const formatVersion = 1;
const algorithm = 'aes-256-gcm';
const keyLength = 32;
const tagLength = 16;
/** Each key encrypts only one file, so a constant nonce is safe. */
const nonce = Buffer.alloc(12);
export const headBytesMax = 4096;
const sliceBytes = 1 << 20;

/**
 * Encrypts `snapshot` as a backup file. The snapshot must come from the store that contains
 * `cluster`.
 */
export async function* sealBackup(
  cluster: Cluster,
  snapshot: AsyncIterable<Uint8Array>,
  now: number,
): AsyncGenerator<Uint8Array> {
  const key = randomBytes(keyLength);
  const keys = listSecrets(cluster).map((secret) => Buffer.from(identifySealer(secret).seal(key)).toString('base64'));
  const head: Head = { tscluster: 'backup', format: formatVersion, clusterId: cluster.id, madeAt: now, keys };
  const line = Buffer.from(`${JSON.stringify(head)}\n`);
  const cipher = createCipheriv(algorithm, key, nonce);
  cipher.setAAD(line);
  yield line;
  for await (const slice of snapshot) yield cipher.update(gzipSync(slice));
  cipher.final();
  yield cipher.getAuthTag();
}

/**
 * Decrypts a backup file with the secret that `text` contains. The text may be a whole
 * `tscluster join` command from somebody's notes. Errors: `invalid` for what is no backup or is
 * damaged, `unauthenticated` for another secret.
 */
export function openBackup(file: Uint8Array, text: string): OpenedBackup {
  const { head, line, sealed } = parse(Buffer.from(file.buffer, file.byteOffset, file.byteLength));
  const key = unsealKey(head, text);
  const packed = decrypt(sealed, { key, line });
  return { clusterId: head.clusterId, madeAt: head.madeAt, snapshot: () => splitIntoSlices(gunzipSync(packed)) };
}

/** Checks the file as far as that needs no secret. Errors: `invalid` for what is no backup. */
export function checkBackupFormat(file: Buffer): void {
  parse(file);
}

/** Whether a backup file of any format begins with these bytes. */
export function isBackupStart(start: Buffer): boolean {
  return parseHead(start.toString('utf8', 0, start.subarray(0, headBytesMax).indexOf('\n') + 1)) !== undefined;
}

/** Whether each secret that `cluster` has now opens the backup that begins with these bytes. */
export function hasCurrentKeys(start: Buffer, cluster: Cluster): boolean {
  try {
    for (const secret of listSecrets(cluster)) unsealKey(parse(start).head, secret);
    return true;
  } catch {
    return false;
  }
}

function listSecrets({ rootCa, unlockKey }: Cluster): readonly string[] {
  return [rootCa.joinTokens.manager, ...(unlockKey ? [unlockKey] : [])];
}

function parse(file: Buffer): { readonly head: Head; readonly line: Buffer; readonly sealed: Buffer } {
  const end = file.subarray(0, headBytesMax).indexOf('\n') + 1;
  const head = parseHead(file.toString('utf8', 0, end));
  // A later format may have other fields.
  if (typeof head?.format === 'number' && head.format > formatVersion)
    throw invalid(
      `this backup has format ${head.format}, and this version reads ${formatVersion}: use a newer tscluster`,
    );
  if (head?.format !== formatVersion || !Array.isArray(head.keys) || !isTime(head.madeAt))
    throw invalid('this file is not a tscluster backup');
  return { head, line: file.subarray(0, end), sealed: file.subarray(end) };
}

function parseHead(line: string): Head | undefined {
  try {
    const head = JSON.parse(line) as Partial<Head> | null;
    return head?.tscluster === 'backup' ? (head as Head) : undefined;
  } catch {
    return undefined;
  }
}

function isTime(ms: unknown): boolean {
  return typeof ms === 'number' && !Number.isNaN(new Date(ms).getTime());
}

const secretPattern = /SWMTKN-1-[0-9a-z]{50}-[0-9a-z]{25}|SWMKEY-1-[A-Za-z0-9+/]{43}/g;

function unsealKey({ keys, madeAt }: Head, text: string): Uint8Array {
  const sealers = (text.match(secretPattern) ?? []).map(identifySealer);
  if (sealers.length === 0)
    throw invalid(
      'a backup opens with a join token (SWMTKN-1-…-…) or an unlock key (SWMKEY-1-…): was it copied whole?',
    );
  for (const sealed of keys) {
    for (const sealer of sealers) {
      try {
        return sealer.open(Buffer.from(sealed, 'base64'));
      } catch {
        // This copy of the key belongs to another secret.
      }
    }
  }
  const day = new Date(madeAt).toISOString().slice(0, 10);
  throw new ClusterError(
    'unauthenticated',
    `this backup opens with the join token of managers (not of workers) or the unlock key that the cluster had on ${day}`,
  );
}

function identifySealer(secret: string): Sealer {
  const key = Buffer.from(hkdfSync('sha256', secret, '', 'tscluster backup', keyLength));
  return createSealer([{ id: 0, key: key.toString('base64') }], { bytes: randomBytes });
}

function decrypt(sealed: Buffer, { key, line }: { readonly key: Uint8Array; readonly line: Buffer }): Buffer {
  const tagAt = sealed.length - tagLength;
  try {
    const decipher = createDecipheriv(algorithm, key, nonce, { authTagLength: tagLength });
    decipher.setAAD(line);
    decipher.setAuthTag(sealed.subarray(tagAt));
    return Buffer.concat([decipher.update(sealed.subarray(0, tagAt)), decipher.final()]);
  } catch (cause) {
    throw new ClusterError('invalid', 'this backup is damaged, or was cut short when it was copied', { cause });
  }
}

/** Splits the bytes into slices that are short enough to become strings. */
async function* splitIntoSlices(bytes: Buffer): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += sliceBytes) yield bytes.subarray(at, at + sliceBytes);
}
