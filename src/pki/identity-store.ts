/**
 * This node's identity on disk: the root certificate, the node's certificate and key, and the
 * addresses of managers. It is one file of mode 0600, replaced atomically. So no crash leaves a key
 * without its certificate, or only one of two keys sealed.
 */

import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { removeDurably, writeAtomically } from '../lib/atomic-file.ts';
import { ClusterError } from '../lib/errors.ts';
import { refuseNewer } from '../lib/newer-file.ts';
import { SerialQueue } from '../lib/serial-queue.ts';
import { sealIdentity } from './autolock.ts';
import type { StoredIdentity } from './stored-identity.ts';

export const lostIdentityAdvice =
  'move identity.json aside and join again, or run "tscluster restore" if this was the only manager. Keep the rest of the data directory: it contains volumes and backups';

export class IdentityStore {
  readonly #path: string;
  /** One write after the other, in the order of the calls. */
  readonly #writes = new SerialQueue();

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * Loads the identity, or returns undefined if this node belongs to no cluster. Errors:
   * `failed_precondition` for a file that cannot be understood.
   */
  async load(): Promise<StoredIdentity | undefined> {
    let text: string;
    try {
      text = await readFile(this.#path, 'utf8');
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
      throw error;
    }
    const parsed = parse(text);
    refuseNewer(this.#path, parsed?.format, 1);
    if (parsed?.format !== 1 || !isWhole(parsed)) {
      throw new ClusterError('failed_precondition', `${this.#path} is damaged: ${lostIdentityAdvice}`);
    }
    return parsed;
  }

  save(identity: StoredIdentity): Promise<void> {
    return this.#writes.run(() =>
      writeAtomically(this.#path, `${JSON.stringify(sealIdentity(identity), undefined, 2)}\n`),
    );
  }

  remove(): Promise<void> {
    return this.#writes.run(() => removeDurably(this.#path));
  }
}

/**
 * Whether the identity's fields, certificates and key are intact. Damage inside a name or a key
 * leaves the file valid JSON.
 */
function isWhole({ caPem, certPem, keyPem, sealed, raft, ...rest }: StoredIdentity): boolean {
  const lists = [rest.managers, ...(raft ? [raft.dataKeys, raft.members] : [])];
  if (!lists.every(Array.isArray) || typeof rest.listenAddr !== 'string' || typeof rest.advertiseAddr !== 'string')
    return false;
  try {
    const [own, root] = [new X509Certificate(certPem), new X509Certificate(caPem)];
    return root.ca && (sealed !== undefined || own.checkPrivateKey(createPrivateKey(keyPem)));
  } catch {
    return false;
  }
}

function parse(text: string): StoredIdentity | undefined {
  try {
    return JSON.parse(text) as StoredIdentity;
  } catch {
    return undefined;
  }
}
