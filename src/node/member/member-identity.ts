import { X509Certificate } from 'node:crypto';
import { subjectOf } from '../../pki/certificate.ts';
import type { IdentityStore } from '../../pki/identity-store.ts';
import type { StoredIdentity } from '../../pki/stored-identity.ts';

/**
 * The identity of this node while it is a member of a cluster: in memory, and on disk once saved.
 */
export class MemberIdentity {
  readonly #store: IdentityStore;
  current: StoredIdentity;

  constructor(store: IdentityStore, current: StoredIdentity) {
    this.#store = store;
    this.current = current;
  }

  /** Persists `next`, then makes it current. Without `next`, persists the current identity. */
  async save(next?: StoredIdentity): Promise<void> {
    await this.#store.save(next ?? this.current);
    if (next !== undefined) this.current = next;
  }

  /** The node's id, cluster and role, as its certificate says. */
  get subject(): ReturnType<typeof subjectOf> {
    return subjectOf(new X509Certificate(this.current.certPem));
  }

  /**
   * The state of the membership. `removed` takes precedence over `locked`: a removed node no longer
   * needs its keys.
   */
  get membership(): 'member' | 'removed' | 'locked' {
    if (this.current.removed === true) return 'removed';
    return this.current.sealed === undefined ? 'member' : 'locked';
  }
}
