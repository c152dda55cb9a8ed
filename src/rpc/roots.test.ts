/** Two roots at once, between the real credentials of a manager and of its caller. */
import { afterAll, expect, test } from 'vitest';
import type { ClusterError } from '../lib/errors.ts';
import { realClock } from '../lib/real.ts';
import { createRequest, generateKey, issueNodeCertificate } from '../pki/certificate.ts';
import type { Authority } from '../pki/issue.ts';
import { createAuthority, crossSign } from '../pki/root.ts';
import { GrpcDialer } from './client.ts';
import type { TlsIdentity } from './credentials.ts';
import type { ManagerService } from './port.ts';
import { RpcServer } from './server.ts';

const clusterId = 'c'.repeat(25);
const closing: (() => void)[] = [];
afterAll(() => {
  for (const close of closing) close();
});

/** As clusters had it before roots had identifiers and names of their own. */
const old: Authority = {
  certPem: `-----BEGIN CERTIFICATE-----
MIIBRzCB7aADAgECAhBP+/MGPiiFe+M8lumeaKeAMAoGCCqGSM49BAMCMBMxETAP
BgNVBAMMCHN3YXJtLWNhMB4XDTI1MTIzMTIzMDAwMFoXDTQ1MTIyNzAwMDAwMFow
EzERMA8GA1UEAwwIc3dhcm0tY2EwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAARL
XaJqQKzSgLNZG1UP9iqoI9ED8Yx4HnMBSSaUdP5l5kb5/Hmq33sj9NU9wcX6YRoU
1DI0JIqSsY+4WwAQNxd8oyMwITAPBgNVHRMBAf8EBTADAQH/MA4GA1UdDwEB/wQE
AwIBBjAKBggqhkjOPQQDAgNJADBGAiEAw/ruXSpjqmdXufydxr8sLcyYwhUcuD5Q
fk4OUcaiVU4CIQCqUiQxNWXDM60JHquBKJL/9TAShcl4/zaJw0l65SD0Eg==
-----END CERTIFICATE-----
`,
  keyPem: `-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgCdZ+1JTuS29DzroF
4MECrsM1L59lh6i8e4ZRAN2fnlihRANCAARLXaJqQKzSgLNZG1UP9iqoI9ED8Yx4
HnMBSSaUdP5l5kb5/Hmq33sj9NU9wcX6YRoU1DI0JIqSsY+4WwAQNxd8
-----END PRIVATE KEY-----
`,
};
const [next, another] = [createAuthority(Date.now()), createAuthority(Date.now())];
const roots = { old, next, another };
type Root = keyof typeof roots;

/** Has a certificate of `signer`, and beside it that of `signer` by `vouching`. */
function identity(nodeId: string, signer: Root, trusted: readonly Root[], vouching?: Root): TlsIdentity {
  const keyPem = generateKey();
  const request = { csrPem: createRequest(keyPem), nodeId, role: 'manager', clusterId, now: Date.now() } as const;
  const own = issueNodeCertificate(roots[signer], { ...request, lifeMs: 3600_000 });
  const cross = vouching === undefined ? '' : crossSign(roots[vouching], roots[signer].certPem);
  return { certPem: own + cross, keyPem, caPem: trusted.map((root) => roots[root].certPem).join('') };
}

async function serving(self: TlsIdentity): Promise<{ addr: string; server: RpcServer }> {
  const service = { joinRaft: async () => ({ raftId: 2, members: [] }) } as unknown as ManagerService;
  const server = new RpcServer({
    service,
    identity: self,
    clusterId,
    callerRoleOf: ({ role }) => role,
    clock: realClock,
  });
  closing.push(() => server.close());
  return { addr: `127.0.0.1:${await server.listen('127.0.0.1:0')}`, server };
}

async function accepts(addr: string, caller: TlsIdentity): Promise<boolean> {
  const peer = new GrpcDialer(caller, realClock).dial(addr);
  try {
    return (await peer.joinRaft({ addr: '10.0.0.2:2377' })).raftId === 2;
  } catch {
    return false;
  } finally {
    peer.close();
  }
}

test.each<[readonly Root[]]>([[['old', 'next']], [['next', 'old']], [['next', 'another']], [['another', 'next']]])(
  'who trusts the roots %j accepts certificates of both, and is accepted by their owners',
  async (trusted) => {
    for (const signer of trusted) {
      const { addr } = await serving(identity('m1', signer, trusted));
      for (const other of trusted)
        expect([other, await accepts(addr, identity('m2', other, trusted))]).toEqual([other, true]);
    }
  },
);

test.each<[Root, Root]>([
  ['old', 'next'],
  ['next', 'another'],
])(
  'who trusts only the root "%s" accepts one of "%s" that the first vouches for, and is accepted',
  async (first, second) => {
    const renewed = identity('m1', second, [first, second], first);
    const behind = identity('m2', first, [first]);
    expect(await accepts((await serving(renewed)).addr, behind)).toBe(true);
    const { addr } = await serving(behind);
    expect(await accepts(addr, renewed)).toBe(true);
    expect(await accepts(addr, identity('m1', second, [first, second]))).toBe(false);
  },
);

test('a manager that drops a root while it serves refuses its certificates from the next connection on', async () => {
  const { addr, server } = await serving(identity('m1', 'next', ['old', 'next'], 'old'));
  const thief = identity('m2', 'old', ['old']);
  expect(await accepts(addr, thief)).toBe(true);
  server.renew(identity('m1', 'next', ['next'], 'old'));
  expect(await accepts(addr, thief)).toBe(false);
  expect(await accepts(addr, identity('m2', 'next', ['next']))).toBe(true);
});

test('a connection from before ends when the root that let it in is dropped', async () => {
  const { addr, server } = await serving(identity('m1', 'next', ['old', 'next'], 'old'));
  const peer = new GrpcDialer(identity('m2', 'old', ['old']), realClock).dial(addr);
  closing.push(() => peer.close());
  const outcome = () =>
    peer.joinRaft({ addr: '10.0.0.2:2377' }).then(
      () => 'accepted',
      (error: ClusterError) => error.kind,
    );
  expect(await outcome()).toBe('accepted');
  server.renew(identity('m1', 'next', ['next'], 'old'));
  expect(await outcome()).toBe('accepted');
  server.dropConnections();
  while ((await outcome()) !== 'unauthenticated');
});
