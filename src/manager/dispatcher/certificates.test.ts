import { expect, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import type { NodeCertificate } from '../../model/objects.ts';
import { Certificates } from './certificates.ts';

function setUp() {
  const clock = new VirtualClock();
  const notified: string[] = [];
  const desired = { issuerKey: 'next', trustRoot: 'both' };
  const certificates = new Certificates({ clock, desired: () => desired, send: (nodeId) => notified.push(nodeId) });
  return { clock, notified, certificates, desired };
}

const nodes = Array.from({ length: 100 }, (_, at) => `n${at}`);

test('of 100 nodes at most 30 at a time are asked to renew, also when they come back all at once', async () => {
  const { clock, notified, certificates } = setUp();
  const old = { issuerKey: 'old', trustRoot: 'old' } as NodeCertificate;
  certificates.changed(nodes);
  await clock.advance(900);
  expect(notified).toHaveLength(30);
  for (const nodeId of nodes) certificates.registered(nodeId, old);
  await clock.advance(900);
  expect(notified).toHaveLength(60);
  await clock.advance(10_000);
  expect(new Set(notified)).toEqual(new Set(nodes));
});

test('a node that registers with the right certificate, or cannot say which one it has, is not asked to renew', async () => {
  const { clock, notified, certificates, desired } = setUp();
  certificates.registered('right', desired as NodeCertificate);
  certificates.registered('silent', undefined);
  certificates.registered('other', { ...desired, trustRoot: 'old' } as NodeCertificate);
  await clock.advance(5_000);
  expect(notified).toEqual(['other']);
});
