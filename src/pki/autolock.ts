/**
 * Autolock seals a manager's private key and the keys of its log with the cluster's unlock key. The
 * unlock key is in the replicated state, and never on disk in clear. A worker's key is never
 * sealed. These functions are pure; `identity-store.ts` writes the result of `sealIdentity`.
 */
import { randomBytes, X509Certificate } from 'node:crypto';
import { ClusterError } from '../lib/errors.ts';
import type { Random } from '../lib/random.ts';
import { subjectOf } from './certificate.ts';
import { createSealer, newDataKey, type Sealer } from './sealer.ts';
import type { StoredIdentity, UnlockKey } from './stored-identity.ts';

const prefix = 'SWMKEY-1-';

/** Creates an unlock key: `SWMKEY-1-` and 32 random bytes in base64 without padding. */
export function newUnlockKey(random: Random): string {
  return prefix + Buffer.from(random.bytes(32)).toString('base64').replaceAll('=', '');
}

/** Returns the identity as it is written to disk. */
export function sealIdentity(identity: StoredIdentity): StoredIdentity {
  const { unlock, keyPem, raft, ...open } = identity;
  // A worker never reads its old Raft log again, so the keys are dropped first.
  if (subjectOf(new X509Certificate(identity.certPem)).role === 'worker')
    return { ...open, keyPem, ...(raft === undefined ? {} : { raft: { ...raft, dataKeys: [] } }) };
  if (unlock === undefined || unlock.key === '') return identity;
  const secrets = Buffer.from(JSON.stringify({ keyPem, raft }));
  const sealed = Buffer.from(sealerOf(unlock.key).seal(secrets)).toString('base64');
  return { ...open, keyPem: '', sealed, unlock: { ...unlock, key: '' } };
}

/**
 * Undoes `sealIdentity`. Errors: `invalid` for a malformed key, `unauthenticated` for a wrong one.
 */
export function unlockIdentity(identity: StoredIdentity, text: string): StoredIdentity {
  const { sealed = '', unlock, ...open } = identity;
  const key = text.trim();
  if (!/^SWMKEY-1-[A-Za-z0-9+/]{43}$/.test(key)) {
    throw new ClusterError(
      'invalid',
      `invalid key string: an unlock key is ${prefix} and 43 characters; was it copied whole?`,
    );
  }
  try {
    const secrets = Buffer.from(sealerOf(key).open(Buffer.from(sealed, 'base64'))).toString();
    return { ...open, ...(JSON.parse(secrets) as object), unlock: { version: unlock?.version ?? 0, key } };
  } catch (cause) {
    throw new ClusterError(
      'unauthenticated',
      'swarm could not be unlocked: invalid key provided (a manager that was off while the key was rotated needs the one before)',
      { cause },
    );
  }
}

/**
 * Returns the identity for this unlock key, or the same object if nothing changes. Turning autolock
 * on creates a new data key, because the old one was readable on disk. The old one stays until no
 * file needs it. Errors: `internal` if one version of the cluster has two keys.
 */
export function followUnlockKey(identity: StoredIdentity, now: UnlockKey, random: Random): StoredIdentity {
  const { raft, unlock: known = { key: '', version: 0 } } = identity;
  if (now.key === known.key || now.version < known.version) return identity;
  if (now.version === known.version)
    throw new ClusterError('internal', `version ${now.version} of the cluster has two unlock keys`);
  if (known.key !== '' || raft === undefined) return { ...identity, unlock: now };
  const id = Math.max(0, ...raft.dataKeys.map((dataKey) => dataKey.id)) + 1;
  return { ...identity, unlock: now, raft: { ...raft, dataKeys: [newDataKey(id, random), ...raft.dataKeys] } };
}

function sealerOf(unlockKey: string): Sealer {
  return createSealer([{ id: 0, key: unlockKey.slice(prefix.length) }], { bytes: randomBytes });
}
