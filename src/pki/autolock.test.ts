import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { seededRandom } from '../lib/random.ts';
import type { NodeRole } from '../model/spec.ts';
import { followUnlockKey, newUnlockKey, sealIdentity, unlockIdentity } from './autolock.ts';
import { createRequest, generateKey, issueNodeCertificate } from './certificate.ts';
import { IdentityStore } from './identity-store.ts';
import { createAuthority } from './root.ts';
import { newDataKey } from './sealer.ts';
import type { StoredIdentity } from './stored-identity.ts';

const random = seededRandom(3);
const now = Date.UTC(2026, 0, 1);
const authority = createAuthority(now);

function identity(role: NodeRole, more: Partial<StoredIdentity> = {}): StoredIdentity {
  const keyPem = generateKey();
  const subject = { nodeId: 'n1', clusterId: 'c1', role, now, lifeMs: 3600_000 };
  return {
    format: 1,
    caPem: authority.certPem,
    certPem: issueNodeCertificate(authority, { csrPem: createRequest(keyPem), ...subject }),
    keyPem,
    listenAddr: '10.0.0.1:2377',
    advertiseAddr: '10.0.0.1:2377',
    raft: { id: 1, members: [], dataKeys: [newDataKey(1, random)] },
    managers: [],
    ...more,
  };
}

const locked = (key = newUnlockKey(random)) => ({ unlock: { key, version: 5 } });

describe('on disk', () => {
  test('with an unlock key the private key and the data keys of a manager are sealed, and come back with it alone', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'identity-'));
    onTestFinished(() => rm(directory, { recursive: true }));
    const path = join(directory, 'identity.json');
    const manager = identity('manager', locked());
    const store = new IdentityStore(path);
    await store.save(manager);
    const text = await readFile(path, 'utf8');
    for (const secret of ['PRIVATE KEY', manager.unlock?.key, manager.raft?.dataKeys[0]?.key])
      expect(text).not.toContain(secret);
    expect((await stat(path)).mode & 0o777).toBe(0o600);
    const found = (await store.load()) as StoredIdentity;
    expect([found.keyPem, found.raft, found.certPem]).toEqual(['', undefined, manager.certPem]);
    expect(sealIdentity(found)).toEqual(found); // a locked one stays as it is when it is written again
    expect(unlockIdentity(found, ` ${manager.unlock?.key}\n`)).toEqual(manager);
    expect(() => unlockIdentity(found, newUnlockKey(random))).toThrow('invalid key provided');
  });

  test.each([/(caPem.*?)MI/, /(certPem.*?)MI/, /(keyPem.*?)MI/, /(mana)ge/, /(listen)Ad/, /(data)Ke/])(
    'damage at %s is refused with the file and the step',
    async (place) => {
      const directory = await mkdtemp(join(tmpdir(), 'identity-'));
      onTestFinished(() => rm(directory, { recursive: true }));
      const path = join(directory, 'identity.json');
      await writeFile(path, JSON.stringify(identity('manager')).replace(place, '$1XX'));
      await expect(new IdentityStore(path).load()).rejects.toThrow(`${path} is damaged: move identity.json aside`);
    },
  );

  test('without autolock nothing is sealed, and of a worker never', () => {
    const manager = identity('manager', { unlock: { key: '', version: 9 } });
    expect(sealIdentity(manager)).toEqual(manager);
    const worker = identity('worker', locked());
    const { unlock: _, ...rest } = worker;
    // What is left of its time as a manager will not be read again.
    expect(sealIdentity(worker)).toEqual({ ...rest, raft: { id: 1, members: [], dataKeys: [] } });
  });

  test.each(['', 'SWMKEY-1-abc', `SWMTKN-1-${'a'.repeat(43)}`])('%j is no unlock key', (text) => {
    const sealed = sealIdentity(identity('manager', locked()));
    expect(() => unlockIdentity(sealed, text)).toThrow(
      expect.objectContaining({ kind: 'invalid', message: expect.stringContaining('invalid key') }),
    );
  });
});

describe('a manager that hears of an unlock key', () => {
  const [first, second] = [newUnlockKey(random), newUnlockKey(random)];
  const known = identity('manager', { unlock: { key: first, version: 5 } });

  test('when autolock is turned on, gets a new data key and keeps the old one for its files', () => {
    const before = identity('manager');
    const after = followUnlockKey(before, { key: first, version: 5 }, random);
    expect(after.unlock).toEqual({ key: first, version: 5 });
    expect(after.raft?.dataKeys).toEqual([{ id: 2, key: expect.any(String) }, before.raft?.dataKeys[0]]);
  });

  test('takes a newer one, and keeps its data key', () => {
    const after = followUnlockKey(known, { key: second, version: 6 }, random);
    expect(after).toEqual({ ...known, unlock: { key: second, version: 6 } });
    expect(followUnlockKey(known, { key: '', version: 6 }, random).raft).toBe(known.raft);
  });

  test('leaves an older one alone, and the one that it has', () => {
    expect(followUnlockKey(known, { key: second, version: 4 }, random)).toBe(known);
    expect(followUnlockKey(known, { key: first, version: 7 }, random)).toBe(known);
  });

  test('refuses two of one version', () => {
    expect(() => followUnlockKey(known, { key: second, version: 5 }, random)).toThrow('two unlock keys');
  });
});
