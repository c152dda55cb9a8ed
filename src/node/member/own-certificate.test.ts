import { describe, expect, test } from 'vitest';
import { ClusterError } from '../../lib/errors.ts';
import { silentLog } from '../../lib/log.ts';
import { seededRandom } from '../../lib/random.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { createRequest, generateKey, issueNodeCertificate } from '../../pki/certificate.ts';
import { certificateFacts, issuerOfRoot } from '../../pki/facts.ts';
import { createAuthority, crossSign } from '../../pki/root.ts';
import type { TlsIdentity } from '../../rpc/credentials.ts';
import type { Dialer } from '../../rpc/port.ts';
import { OwnCertificate } from './own-certificate.ts';

const dayMs = 24 * 3600_000;
const minuteMs = 60_000;
const now = Date.UTC(2026, 0, 1);
const [present, next] = [createAuthority(now), createAuthority(now)];
const cross = crossSign(present, next.certPem);

/** A node with a certificate of `present`; its manager signs for `next`, once it answers. */
function node({ failures = 0, isManager = false, managerAheadMs = 0 } = {}) {
  const clock = new VirtualClock();
  const requests: number[] = [];
  const sign = (signer: typeof next, csrPem: string, aheadMs = 0) => {
    const subject = { nodeId: 'n', clusterId: 'c', role: 'worker' } as const;
    return issueNodeCertificate(signer, { ...subject, csrPem, now: clock.now() + aheadMs, lifeMs: 90 * dayMs });
  };
  const keyPem = generateKey();
  const own = {
    identity: { certPem: sign(present, createRequest(keyPem)), caPem: present.certPem, keyPem } as TlsIdentity,
    isAccepted: false,
  };
  const issueCertificate = async ({ csrPem }: { csrPem: string }) => {
    requests.push(clock.now() - now);
    if (requests.length <= failures) throw new ClusterError('unavailable', 'nobody leads');
    return { certPem: sign(next, csrPem, managerAheadMs) + cross, caPem: present.certPem + next.certPem };
  };
  let queue = Promise.resolve();
  const certificate = new OwnCertificate({
    current: () => own.identity,
    use: async (identity) => void (own.identity = identity),
    isAccepted: () => own.isAccepted,
    isManager: () => isManager,
    signOwn: (csrPem) => (isManager ? { certPem: sign(present, csrPem), caPem: present.certPem } : undefined),
    dialer: { dial: () => ({ issueCertificate, close: () => {} }) } as unknown as Dialer,
    managers: () => ['m1'],
    serially: (work) => void (queue = queue.then(work).catch(() => {})),
    clock,
    random: seededRandom(1),
    log: silentLog,
  });
  const desire = async (signer: typeof next, ...trusted: (typeof next)[]) => {
    const { issuerKey } = issuerOfRoot(signer.certPem);
    certificate.follow({ issuerKey, trustRoot: trusted.map(({ certPem }) => certPem).join('') });
    await clock.advance(1);
  };
  return { own, clock, certificate, requests, desire, facts: () => certificateFacts(own.identity) };
}

describe('the certificate of a node', () => {
  test('is renewed between 50 and 80 % of its validity, and tried again a minute after that failed', async () => {
    const { clock, certificate, requests } = node({ failures: 1 });
    certificate.start();
    clock.stepWall(44 * dayMs);
    await clock.advance(minuteMs);
    expect(requests).toEqual([]);
    clock.stepWall(28 * dayMs);
    await clock.advance(2 * minuteMs);
    const [first = 0, second = 0] = requests;
    expect([requests.length, second - first]).toEqual([2, minuteMs]);
    certificate.stop();
  });

  test('that ran out is asked for anew at once, and the node says so until it has one', async () => {
    const { clock, certificate, requests } = node({ failures: 2 });
    clock.stepWall(100 * dayMs);
    certificate.start();
    await clock.advance(15_000);
    expect(requests).toHaveLength(1);
    expect(certificate.trouble()).toMatch(
      /clock of this host says 2026-04-11 00:00 UTC, .* from 2025-12-31 23:00 UTC to 2026-04-01 00:00 UTC.*\(.*nobody leads\)$/,
    );
    await clock.advance(15_000);
    expect([requests.length, certificate.trouble()]).toEqual([3, '']);
    certificate.stop();
  });

  test('of a clock that was wrong counts again when that is right', async () => {
    const { clock, certificate, requests } = node({ failures: 1 });
    clock.stepWall(-100 * dayMs);
    certificate.start();
    await clock.advance(15_000);
    expect([requests.length, certificate.trouble()]).toEqual([
      1,
      expect.stringContaining('when the clock is corrected'),
    ]);
    clock.stepWall(100 * dayMs);
    expect(certificate.trouble()).toBe('');
    certificate.stop();
  });

  test('counts by the clock of the managers, not by that of its host', async () => {
    const { own, clock, certificate, requests } = node();
    clock.stepWall(-dayMs);
    own.isAccepted = true;
    certificate.start();
    await clock.advance(minuteMs);
    expect([requests, certificate.trouble()]).toEqual([[], '']);
    certificate.stop();
  });

  test.each([
    [8, true],
    [100 * 24, false],
  ])('of a connected manager whose clock goes back by %i hours is replaced: %s', async (hours, isReplaced) => {
    const { own, clock, certificate, requests } = node({ isManager: true });
    const before = own.identity;
    own.isAccepted = true;
    certificate.start();
    clock.stepWall(-hours * 60 * minuteMs);
    await clock.advance(minuteMs);
    expect([own.identity !== before, requests, certificate.trouble()]).toEqual([isReplaced, [], '']);
    certificate.stop();
  });

  test.each([100, -100])(
    'stays when the new one does not count, of a manager whose clock is wrong by %i days',
    async (days) => {
      const { certificate, requests, facts } = node({ managerAheadMs: days * dayMs });
      const before = facts();
      await expect(certificate.renew()).rejects.toThrow('of a manager is wrong');
      expect([requests.length, facts()]).toEqual([1, before]);
    },
  );

  test('of a manager is signed locally when it is invalid, since no other manager may accept this node', async () => {
    const { clock, certificate, requests, facts } = node({ isManager: true });
    clock.stepWall(400 * dayMs);
    certificate.start();
    await clock.advance(15_000);
    expect([requests, certificate.trouble()]).toEqual([[], '']);
    expect(facts().expiresAt).toBe(clock.now() - 5_000 + 90 * dayMs);
    certificate.stop();
  });

  test('is renewed once when the managers want another root’s, tried until it works', async () => {
    const { clock, requests, desire, facts } = node({ failures: 2 });
    await desire(next, present, next);
    await clock.advance(10_000);
    await desire(next, present, next);
    expect(requests).toHaveLength(3);
    expect(facts()).toMatchObject({ ...issuerOfRoot(next.certPem), trustRoot: present.certPem + next.certPem });
  });

  test('stays when only the trusted roots are to change, and what did not sign it is never all that the node trusts', async () => {
    const { requests, desire, facts } = node();
    await desire(present, next);
    expect(facts().trustRoot).toBe(present.certPem);
    await desire(next, present, next);
    await desire(next, next);
    expect([facts().trustRoot, requests.length]).toEqual([next.certPem, 1]);
  });
});
