/**
 * Encryption at rest: AES-256-GCM. A sealed record is version (1 byte) · key id (4) · nonce (12) ·
 * ciphertext · tag (16); version and key id are authenticated as well. The nonce is a random prefix
 * (8 bytes) drawn once per sealer and a counter (4): no nonce comes twice under one key.
 */
import { createCipheriv, createDecipheriv } from 'node:crypto';
import { ClusterError } from '../lib/errors.ts';
import type { Random } from '../lib/random.ts';

/** 32 bytes in base64, and the number by which records name them. */
export interface DataKey {
  readonly id: number;
  readonly key: string;
}

export interface Sealer {
  seal(plain: Uint8Array): Uint8Array;
  /** Decrypts a record. Errors: `internal` if the key is unknown or the record was modified. */
  open(sealed: Uint8Array): Uint8Array;
  /** Seals with `key` from now on, and still opens what the earlier ones sealed. */
  changeKey(key: DataKey): void;
}

const formatVersion = 1;
const keyLength = 32;
const headLength = 5;
const prefixLength = 8;
const nonceLength = 12;
const tagLength = 16;
const counterMax = 2 ** 32 - 1;
const algorithm = 'aes-256-gcm';

export function newDataKey(id: number, random: Random): DataKey {
  return { id, key: Buffer.from(random.bytes(keyLength)).toString('base64') };
}

/** Creates a sealer that encrypts with the first key, and decrypts with any of them. */
export function createSealer(keys: readonly DataKey[], random: Pick<Random, 'bytes'>): Sealer {
  const byId = new Map(keys.map(({ id, key }) => [id, Buffer.from(key, 'base64')]));
  const nonces = nonceSource(random);
  let current = keys[0]?.id;
  return {
    seal(plain) {
      const key = current === undefined ? undefined : byId.get(current);
      if (current === undefined || key === undefined)
        throw new ClusterError('internal', 'there is no key to seal with');
      const head = headOf(current);
      const nonce = nonces();
      const cipher = createCipheriv(algorithm, key, nonce);
      cipher.setAAD(head);
      return Buffer.concat([head, nonce, cipher.update(plain), cipher.final(), cipher.getAuthTag()]);
    },
    open(sealed) {
      const bytes = Buffer.from(sealed.buffer, sealed.byteOffset, sealed.byteLength);
      if (bytes.length < headLength + nonceLength + tagLength || bytes[0] !== formatVersion) throw unreadable();
      const key = byId.get(bytes.readUInt32BE(1));
      if (key === undefined) throw unreadable();
      return decrypt(key, bytes);
    },
    changeKey({ id, key }) {
      byId.set(id, Buffer.from(key, 'base64'));
      current = id;
    },
  };
}

function headOf(keyId: number): Buffer {
  const head = Buffer.alloc(headLength);
  head[0] = formatVersion;
  head.writeUInt32BE(keyId, 1);
  return head;
}

function nonceSource(random: Pick<Random, 'bytes'>): () => Buffer {
  let prefix = random.bytes(prefixLength);
  let counter = 0;
  return () => {
    if (counter === counterMax) {
      prefix = random.bytes(prefixLength);
      counter = 0;
    }
    counter += 1;
    const nonce = Buffer.alloc(nonceLength);
    nonce.set(prefix);
    nonce.writeUInt32BE(counter, prefixLength);
    return nonce;
  };
}

function decrypt(key: Uint8Array, bytes: Buffer): Uint8Array {
  const bodyAt = headLength + nonceLength;
  const tagAt = bytes.length - tagLength;
  try {
    const decipher = createDecipheriv(algorithm, key, bytes.subarray(headLength, bodyAt), { authTagLength: tagLength });
    decipher.setAAD(bytes.subarray(0, headLength));
    decipher.setAuthTag(bytes.subarray(tagAt));
    return Buffer.concat([decipher.update(bytes.subarray(bodyAt, tagAt)), decipher.final()]);
  } catch (cause) {
    throw unreadable(cause);
  }
}

function unreadable(cause?: unknown): ClusterError {
  return new ClusterError('internal', 'stored data was not sealed with a known key, or was changed', { cause });
}
