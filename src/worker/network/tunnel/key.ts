/**
 * The node's WireGuard key. The private half goes to its file and to `wg`'s input, and nowhere
 * else.
 */
import { createPrivateKey, createPublicKey } from 'node:crypto';
import { join } from 'node:path';
import { removeDurably, writeAtomically } from '../../../lib/atomic-file.ts';
import type { Random } from '../../../lib/random.ts';
import { tunnelKeyPattern } from '../../../model/networks/data-path.ts';
import { readOrUndefined } from '../../system/files.ts';

/** A private and a public key, both in base64. */
export interface KeyPair {
  readonly secret: string;
  readonly key: string;
}

/** What precedes the 32 bytes of an X25519 key in PKCS #8 (RFC 8410). */
const pkcs8Head = Buffer.from('302e020100300506032b656e04220420', 'hex');

export function pairOf(secret: string): KeyPair {
  const der = Buffer.concat([pkcs8Head, Buffer.from(secret, 'base64')]);
  const open = createPublicKey(createPrivateKey({ key: der, format: 'der', type: 'pkcs8' }));
  return { secret, key: open.export({ format: 'der', type: 'spki' }).subarray(-32).toString('base64') };
}

export class KeyFile {
  readonly #path: string;
  readonly #random: Random;

  constructor(stateDir: string, random: Random) {
    this.#path = join(stateDir, 'tunnel.key');
    this.#random = random;
  }

  /**
   * Reads the key, and replaces a missing or damaged one. The other nodes then get the new key from
   * the managers.
   */
  async load(): Promise<KeyPair> {
    const stored = (await readOrUndefined(this.#path))?.trim() ?? '';
    if (tunnelKeyPattern.test(stored)) return pairOf(stored);
    const secret = Buffer.from(this.#random.bytes(32)).toString('base64');
    await writeAtomically(this.#path, `${secret}\n`);
    return pairOf(secret);
  }

  remove(): Promise<void> {
    return removeDurably(this.#path);
  }
}
