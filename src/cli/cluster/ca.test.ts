import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { issuerOfRoot } from '../../pki/facts.ts';
import type { Authority } from '../../pki/issue.ts';
import { createAuthority } from '../../pki/root.ts';
import { FakeDaemon } from '../testing/fake-daemon.ts';

const [one, two] = [createAuthority(Date.UTC(2026, 0, 1)), createAuthority(Date.UTC(2026, 0, 1))];
let daemon: FakeDaemon;
beforeEach(async () => void (daemon = await FakeDaemon.start()));
afterEach(() => daemon.stop());

function tlsInfo(issuer: Authority, trusted = issuer) {
  const { issuerName, issuerKey } = issuerOfRoot(issuer.certPem);
  return { TrustRoot: trusted.certPem, CertIssuerSubject: issuerName, CertIssuerPublicKey: issuerKey };
}

const head = { Version: { Index: 7 }, CreatedAt: '', UpdatedAt: '' };

/**
 * What the daemon says at each look: the swarm's root, then each node's, `away` for one that is
 * down.
 */
function serve(looks: readonly (readonly [swarm: object, ...nodes: object[]])[]) {
  let at = 0;
  const look = () => looks[Math.min(at, looks.length - 1)] ?? expect.fail();
  const Spec = { Name: 'default', CAConfig: { NodeCertExpiry: 1, ForceRotate: 4 } };
  daemon.on('GET', '/swarm', () => ({ ID: 'c', ...head, Spec, ...look()[0] }));
  daemon.on('GET', '/nodes', () => {
    const [, ...nodes] = look();
    at += 1;
    return nodes.map((TLSInfo, index) => ({
      ID: `n${index}`,
      ...head,
      Spec: { Availability: 'active' },
      Status: { State: 'TrustRoot' in TLSInfo && TLSInfo.TrustRoot === one.certPem ? 'down' : 'ready' },
      Description: { Hostname: `host${index}`, TLSInfo },
      TsCluster: { Certificate: { ValidFrom: '2026-01-01T00:00:00Z', ValidTo: `2026-0${4 - index}-01T00:00:00Z` } },
    }));
  });
  daemon.on('POST', '/swarm/update', () => ({}));
  daemon.on('GET', '/tscluster/access', () => []);
}

const begun = { TLSInfo: tlsInfo(two, one), RootRotationInProgress: true };
const ended = { TLSInfo: tlsInfo(two), RootRotationInProgress: false };

describe('ca', () => {
  test('while the root is replaced, node ls shows who has not followed yet', async () => {
    serve([[begun, tlsInfo(two, one), tlsInfo(one)]]);
    daemon.on('GET', '/info', () => ({ Swarm: { NodeID: 'n0', Cluster: begun } }));
    expect((await daemon.run(['node', 'ls'])).stdout).toContain('TLS STATUS');
    const format = ['--format', '{{.Hostname}} {{.TLSStatus}}'];
    expect((await daemon.run(['node', 'ls', ...format])).stdout).toBe('host0 Ready\nhost1 Needs Rotation\n');
  });

  test('prints the root certificate and nothing else; to a person also how old it is', async () => {
    serve([
      [{ TLSInfo: tlsInfo(one), TsCluster: { UnlockKeyMade: '2026-01-02T00:00:00Z' } }, tlsInfo(one), tlsInfo(one)],
    ]);
    expect(await daemon.run(['ca'])).toEqual({ code: 0, stdout: one.certPem, stderr: '' });
    const written: string[] = [];
    const stdout = { isTTY: true, write: (text: string | Uint8Array) => written.push(String(text)) };
    const { stderr } = await daemon.run(['ca'], { stdout });
    expect([written.join(''), stderr]).toEqual([
      one.certPem,
      [
        'Root certificate:   created 2026-01-01, valid until 2045-12-27',
        'Node certificates:  the first to expire is that of host1, on 2026-03-01',
        'Unlock key:         created 2026-01-02\n',
      ].join('\n'),
    ]);
    serve([[{}]]);
    expect((await daemon.run(['ca'])).stderr).toContain('No CA information available');
  });

  test.each([
    ['--ca-cert', 'ca-cert', ['--ca-cert', 'x']],
    ['--ca-key', 'ca-key', ['--ca-key', 'x']],
    ['--cert-expiry', 'cert-expiry', ['--cert-expiry', '2h']],
    ['--external-ca', 'external-ca', ['--external-ca', 'x']],
  ])('%s is refused without --rotate', async (_, flag, args) => {
    const { code, stderr } = await daemon.run(['ca', ...args]);
    expect([code, stderr]).toEqual([1, `Error: \`--${flag}\` flag requires the \`--rotate\` flag to update the CA\n`]);
  });

  test('an external CA without its certificate is refused', async () => {
    const { code, stderr } = await daemon.run(['ca', '--rotate', '--external-ca', 'x']);
    expect(code).toBe(1);
    expect(stderr).toContain('requires the `--ca-cert` flag');
    expect(daemon.requests).toEqual([]);
  });

  test('a certificate without its key is for the managers to judge: they have that of the present root', async () => {
    serve([[begun]]);
    writeFileSync(join(daemon.dir, 'root.pem'), one.certPem);
    expect((await daemon.run(['ca', '--rotate', '-d', '--ca-cert', 'root.pem'])).code).toBe(0);
    const CAConfig = { ForceRotate: 4, SigningCACert: one.certPem, SigningCAKey: '' };
    expect(daemon.posts()[0]?.body).toMatchObject({ CAConfig });
  });

  test('--rotate alone raises the counter, and changes nothing else', async () => {
    serve([[begun]]);
    expect(await daemon.run(['ca', '--rotate', '--detach'])).toEqual({ code: 0, stdout: '', stderr: '' });
    const [{ query, body } = expect.fail()] = daemon.posts();
    expect(query).toMatchObject({ version: '7', rotateWorkerToken: 'false' });
    expect(body).toMatchObject({ CAConfig: { NodeCertExpiry: 1, ForceRotate: 5, SigningCACert: '' } });
  });

  test('--rotate says that access from other machines has to be created anew', async () => {
    serve([[begun]]);
    daemon.on('GET', '/tscluster/access', () => [{ Name: 'laptop' }]);
    expect((await daemon.run(['ca', '--rotate', '--detach'])).stderr).toContain('create it again');
  });

  test('sends a given root with its key, and a new lifetime of certificates', async () => {
    serve([[begun]]);
    writeFileSync(join(daemon.dir, 'root.pem'), two.certPem);
    writeFileSync(join(daemon.dir, 'root.key'), two.keyPem);
    const given = ['--ca-cert', 'root.pem', '--ca-key', 'root.key', '--cert-expiry', '2h'];
    expect((await daemon.run(['ca', '--rotate', '-d', ...given])).code).toBe(0);
    const CAConfig = { NodeCertExpiry: 7200e9, ForceRotate: 4, SigningCACert: two.certPem, SigningCAKey: two.keyPem };
    expect(daemon.posts()[0]?.body).toMatchObject({ CAConfig });
  });

  test('waits for certificates, then for roots, says for whom, and prints the new root', async () => {
    serve([
      [begun, tlsInfo(two), tlsInfo(one)],
      [begun, tlsInfo(two), tlsInfo(two)],
      [ended, tlsInfo(two), tlsInfo(two, one)],
      [ended, tlsInfo(two), tlsInfo(two)],
    ]);
    const { code, stdout, stderr } = await daemon.run(['ca', '--rotate']);
    expect([code, stdout]).toEqual([0, two.certPem]);
    expect(stderr.split('\n').filter((line) => !line.startsWith('desired'))).toEqual([
      '  rotated TLS certificates:  1/2 nodes',
      '  rotated CA certificates:   0/2 nodes',
      'waiting for nodes that are down: host1 (start them, or remove them for good)',
      '  rotated TLS certificates:  2/2 nodes',
      '  rotated TLS certificates:  2/2 nodes',
      '  rotated CA certificates:   1/2 nodes',
      '  rotated CA certificates:   2/2 nodes',
      '',
    ]);
  });

  test('interrupted, it says that the rotation goes on', async () => {
    serve([[begun, tlsInfo(one)]]);
    const onInterrupt = (handle: () => void) => (handle(), () => {});
    const { code, stdout, stderr } = await daemon.run(['ca', '--rotate'], { onInterrupt });
    expect([code, stdout]).toEqual([130, '']);
    expect(stderr).toContain('Operation continuing in background.');
  });

  test('fails when the time is over', async () => {
    serve([[begun, tlsInfo(one)]]);
    const result = await daemon.run(['ca', '--rotate', '-q', '--timeout', '1ms']);
    expect(result).toEqual({
      code: 1,
      stdout: '',
      stderr: expect.stringContaining('goes on: see "tscluster node ls"'),
    });
  });

  test('--quiet waits and prints nothing', async () => {
    serve([
      [begun, tlsInfo(one)],
      [ended, tlsInfo(two)],
    ]);
    expect(await daemon.run(['ca', '--rotate', '-q'])).toEqual({ code: 0, stdout: '', stderr: '' });
    expect(daemon.requests.filter(({ path }) => path === '/nodes')).toHaveLength(2);
  });
});
