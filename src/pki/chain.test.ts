import { createPrivateKey, createPublicKey, X509Certificate } from 'node:crypto';
import { expect, test } from 'vitest';
import { generateKey } from './certificate.ts';
import { missingIssuer } from './chain.ts';
import { holderOf, issue } from './issue.ts';
import { createAuthority } from './root.ts';
import { readSite } from './site.ts';

const now = Date.UTC(2026, 0);
const root = createAuthority(now, generateKey(), 'root');

function below(parent: typeof root, name: string, keyPem = generateKey(), days = 1) {
  const certPem = issue({
    issuer: holderOf(new X509Certificate(parent.certPem)),
    signer: createPrivateKey(parent.keyPem),
    subject: holderOf(new X509Certificate(createAuthority(now, keyPem, name).certPem)),
    publicKey: createPublicKey(keyPem),
    notBefore: now,
    notAfter: now + days * 86_400_000,
    extensions: [],
  });
  return { certPem, keyPem };
}

const first = below(root, 'first');
const second = below(first, 'second');
const leaf = below(second, 'leaf');
const chainOf = (...all: (typeof root)[]) => all.map(({ certPem }) => new X509Certificate(certPem)).join('');
const read = (...all: (typeof root)[]) => readSite(chainOf(...all) + leaf.keyPem);

test('a chain is put in order, behind the newest certificate of its key', () => {
  const renewed = below(second, 'leaf', leaf.keyPem, 2);
  expect(read(root, first, first, second, leaf, renewed).chainPem).toBe(chainOf(renewed, second, first, root));
});

test('a missing link is named, but not a missing root', () => {
  expect(missingIssuer(read(leaf))).toContain('CN=second');
  expect(missingIssuer(read(leaf, first))).toContain('CN=second');
  expect(missingIssuer(read(leaf, second, root))).toContain('CN=first');
  expect(missingIssuer(read(first, leaf, second))).toBeUndefined();
  expect(missingIssuer(readSite(root.certPem + root.keyPem))).toBeUndefined();
});

test.each(['\r\n', '\r', '\n    ', ' ', ''])('PEM is read with %j between its lines', (end) => {
  expect(readSite((chainOf(leaf, second) + leaf.keyPem).replaceAll('\n', end))).toEqual(read(leaf, second));
});
