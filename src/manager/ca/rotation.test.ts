import { describe, expect, test } from 'vitest';
import type { RootCa } from '../../model/objects.ts';
import { createRequest, generateKey, issueNodeCertificate } from '../../pki/certificate.ts';
import { issuerOfRoot, isTrusted } from '../../pki/facts.ts';
import type { Authority } from '../../pki/issue.ts';
import { createAuthority } from '../../pki/root.ts';
import { changedRoot, desiredCertificate, signerOf } from './rotation.ts';

const now = Date.UTC(2026, 0, 1);
const yearMs = 365 * 24 * 3600_000;
const [one, two, three] = [createAuthority(now), createAuthority(now), createAuthority(now)];
const present: RootCa = { ...one, joinTokens: { worker: 'w', manager: 'm' } };

function leaf(signer: Authority): string {
  const subject = { nodeId: 'n', clusterId: 'c', role: 'worker' } as const;
  return issueNodeCertificate(signer, { ...subject, csrPem: createRequest(generateKey()), now, lifeMs: yearMs });
}

describe('a rotation of the root', () => {
  test('to a given root begins, and another replaces it', () => {
    const begun = changedRoot(present, two, now);
    expect(begun).toMatchObject({ ...present, rotation: two });
    expect(changedRoot(begun, three, now)).toMatchObject({ ...present, rotation: three });
  });

  test('has the next root vouched for by the present one, never by one that is under way', () => {
    const { rotation } = changedRoot(changedRoot(present, two, now), three, now);
    expect(isTrusted(leaf(three) + rotation?.crossPem, one.certPem, now)).toBe(true);
    expect(isTrusted(leaf(three) + rotation?.crossPem, two.certPem, now)).toBe(false);
  });

  test('is given up when the present root is given, and every node is to have a certificate of that one again', () => {
    const begun = changedRoot(present, two, now);
    expect(desiredCertificate(begun).issuerKey).toBe(issuerOfRoot(two.certPem).issuerKey);
    const ended = changedRoot(begun, one, now);
    expect(ended).toEqual(present);
    const { issuerKey } = issuerOfRoot(one.certPem);
    expect(desiredCertificate(ended)).toEqual({ issuerKey, trustRoot: one.certPem });
  });

  test('is cancelled with the present certificate alone: the cluster never gives out the key of its own root', () => {
    const begun = changedRoot(present, two, now);
    expect(changedRoot(begun, { ...one, keyPem: '' }, now)).toEqual(present);
    expect(changedRoot(begun, { ...two, keyPem: '' }, now)).toEqual(begun);
  });

  test('goes on when its own root is given again, however that is written', () => {
    const begun = changedRoot(present, two, now);
    const certPem = `Subject: ours\n\n  ${two.certPem.replaceAll('\n', '\r\n')}\n\n`;
    expect(changedRoot(begun, { ...two, certPem }, now)).toEqual(begun);
    expect(changedRoot(present, { ...one, certPem: `\n${one.certPem}` }, now)).toEqual(present);
  });

  test('signs with the next root at once, and both are trusted meanwhile', () => {
    const begun = changedRoot(present, two, now);
    expect(signerOf(begun)).toMatchObject(two);
    expect(desiredCertificate(begun).trustRoot).toBe(one.certPem + two.certPem);
    expect(signerOf(present)).toEqual({ ...one, crossPem: '' });
  });
});

describe('a given root is refused', () => {
  const short = createAuthority(now - 19.5 * yearMs);
  const ageing = createAuthority(now - yearMs, one.keyPem);
  test.each<[string, Authority, string]>([
    ['without its certificate', { certPem: '', keyPem: two.keyPem }, 'needs its certificate'],
    ['with another beside it', { ...two, certPem: two.certPem + three.certPem }, 'exactly one certificate'],
    ['in its last year', short, 'at least one more year'],
    ['with the key of another', { ...two, keyPem: three.keyPem }, 'does not belong to'],
    ['with the key of the present one', ageing, 'has the key of the present root'],
    ['without its key, which an external CA would have', { ...two, keyPem: '' }, 'external CAs are not supported'],
    ['when it is no certificate', { ...two, certPem: 'ours' }, 'exactly one certificate'],
  ])('%s', (_, given, reason) => {
    expect(() => changedRoot(present, given, now)).toThrow(reason);
    expect(() => changedRoot(changedRoot(present, three, now), given, now)).toThrow(reason);
  });
});
