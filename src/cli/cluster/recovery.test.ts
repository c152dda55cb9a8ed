import { readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { defaultClusterSpec } from '../../model/defaults.ts';
import { sealBackup } from '../../pki/backup.ts';
import { FakeDaemon, fail } from '../testing/fake-daemon.ts';

let daemon: FakeDaemon;

beforeEach(async () => {
  daemon = await FakeDaemon.start();
  daemon.on('GET', '/info', () => ({ Name: 'h1', Swarm: { NodeID: 'id1', LocalNodeState: 'active' } }));
});

afterEach(() => daemon.stop());

test('backup writes a file, or to standard output, and says what opens it', async () => {
  daemon
    .on('GET', '/tscluster/backup', () => ({ raw: Buffer.from('sealed') }))
    .on('GET', '/swarm/unlockkey', () => ({ UnlockKey: 'SWMKEY-1-x' }));
  expect((await daemon.run(['backup', 'a.backup'])).stdout).toMatchInlineSnapshot(`
    "Backup written to a.backup (1 KiB).
    To restore it you need today's join token of managers (tscluster join-token manager), or the unlock key: keep it with your passwords.
    "
  `);
  expect(readFileSync(join(daemon.dir, 'a.backup'), 'utf8')).toBe('sealed');
  expect((await daemon.run(['backup', '-'])).stdout).toBe('sealed');
  expect((await daemon.run(['backup', 'run'])).stderr).toContain('Did you mean "tscluster backups run"?');
});

test('a backup that fails leaves the last one as it was', async () => {
  writeFileSync(join(daemon.dir, 'a.backup'), 'yesterday');
  daemon.on('GET', '/tscluster/backup', () => fail(503, 'The swarm does not have a leader.'));
  expect(await daemon.run(['backup', 'a.backup'])).toMatchObject({ code: 1 });
  expect(readFileSync(join(daemon.dir, 'a.backup'), 'utf8')).toBe('yesterday');
  expect(readdirSync(daemon.dir).filter((name) => name.endsWith('.new'))).toEqual([]);
  expect((await daemon.run(['backup', 'no/a.backup'])).stderr).toBe(
    'Error: open no/a.backup: no such file or directory\n',
  );
});

test('backup neither replaces a special file nor writes through a planted link', async () => {
  daemon
    .on('GET', '/tscluster/backup', () => ({ raw: Buffer.from('sealed') }))
    .on('GET', '/swarm/unlockkey', () => ({ UnlockKey: '' }));
  writeFileSync(join(daemon.dir, 'victim'), 'kept');
  symlinkSync('victim', join(daemon.dir, 'a.backup.new'));
  symlinkSync('/proc/self/fd/1', join(daemon.dir, 'stdout'));
  expect(await daemon.run(['backup', 'a.backup'])).toMatchObject({ code: 0 });
  expect(readFileSync(join(daemon.dir, 'victim'), 'utf8')).toBe('kept');
  expect((await daemon.run(['backup', 'stdout'])).stderr).toContain('is not a regular file');
});

const managers = [
  { Hostname: 'h1', Addr: '10.0.0.1:2377', Self: true, ChangedAt: '2026-01-01T00:00:01Z' },
  { Hostname: 'h2', Addr: '10.0.0.2:2377', Self: false },
];
const report = { Refusal: '', Managers: managers, OtherNodes: 4, SearchingNodes: 3 };

test('recover says what would happen, and does it when it is forced', async () => {
  daemon
    .on('GET', '/tscluster/recovery', () => ({ ...report, LedUntil: '2026-01-01T00:00:30Z' }))
    .on('POST', '/swarm/init', () => 'n1');
  const look = await daemon.run(['recover']);
  expect(look).toMatchInlineSnapshot(`
    {
      "code": 1,
      "stderr": "To do it, run: tscluster recover --force --node h1
    ",
      "stdout": "Managers:
      h1 (10.0.0.1:2377, this node): newest data 59 seconds ago
      h2 (10.0.0.2:2377): no answer

    This node would become the only manager. Containers go on. Changes after 2026-01-01T00:00:30Z, when
    this node last had a leader, are lost if only the other managers have them. Managers that come back
    join again by themselves.

    Nodes that reach this manager and have no leader either: 3 of the other 4.
    ",
    }
  `);
  expect(daemon.posts()).toEqual([]);
  expect(await daemon.run(['recover', '--force'])).toMatchObject({ code: 0 });
  expect(daemon.posts()).toMatchObject([{ path: '/swarm/init', body: { ForceNewCluster: true } }]);
});

test('recover warns when the other nodes may have a leader, and does nothing where it must not', async () => {
  daemon.on('GET', '/tscluster/recovery', () => ({ ...report, SearchingNodes: 1 }));
  expect((await daemon.run(['recover'])).stdout).toContain(
    '1 of the other 4.\nWARNING: the nodes that do not reach it are off',
  );
  daemon.on('GET', '/tscluster/recovery', () => ({ ...report, Refusal: 'h2 has newer data' }));
  expect((await daemon.run(['recover'])).stdout).toMatch(/no answer\n$/);
  expect(await daemon.run(['recover', '--force'])).toMatchObject({ code: 1, stderr: 'Error: h2 has newer data\n' });
  expect(daemon.posts()).toEqual([]);
});

test.each([
  ['leave --force', '/swarm/leave'],
  ['recover --force', '/swarm/init'],
  ['init --force-new-cluster', '/swarm/init'],
  [`join --data-path-addr 10.0.0.4 --token SWMTKN-1-${'w'.repeat(50)}-${'w'.repeat(25)} h2`, '/swarm/join'],
])('"%s" does nothing on another node than the one that it names', async (words, path) => {
  daemon
    .on('GET', '/_ping', () => ({}))
    .on('GET', '/tscluster/recovery', () => report)
    .on('POST', path, () => ({}));
  const run = (...more: string[]) => daemon.run([...words.split(' '), ...more]);
  for (const name of ['h4', 'h', ''])
    expect(await run('--node', name)).toMatchObject({ code: 1, stderr: expect.stringContaining('daemon of "h1"') });
  expect(daemon.posts()).toEqual([]);
  for (const more of [['--node', 'h1'], ['--node', 'id1'], []]) await run(...more);
  expect(daemon.posts()).toMatchObject([{ path }, { path }, { path }]);
});

test('leave says which node has left', async () => {
  daemon.on('POST', '/swarm/leave', () => ({}));
  expect((await daemon.run(['leave'])).stdout).toMatch(/^Node h1 left the cluster\./);
});

test('restore sends the backup and the secret that opens it, and prints the ways in', async () => {
  const token = `SWMTKN-1-${'m'.repeat(50)}-${'m'.repeat(25)}`;
  const cluster = {
    id: 'c',
    meta: { version: 1, createdAt: 0, updatedAt: 0 },
    spec: defaultClusterSpec,
    rootCa: { certPem: '', keyPem: '', joinTokens: { worker: 'w', manager: token } },
    removedNodes: {},
    nextRaftId: 2,
  };
  const chunks: Uint8Array[] = [];
  for await (const chunk of sealBackup(cluster, nothing(), 0)) chunks.push(chunk);
  writeFileSync(join(daemon.dir, 'a.backup'), Buffer.concat(chunks));
  daemon
    .on('GET', '/_ping', () => ({}))
    .on('GET', '/info', () => ({ Swarm: { TsCluster: { AddressNotes: ['it is behind NAT'] } } }))
    .on('GET', '/tscluster/access', () => [
      { Name: 'ci', State: 'valid' },
      { Name: 'old', State: 'expired' },
    ])
    .on('POST', '/tscluster/restore', () => '"n1"' as unknown)
    .on('GET', '/swarm', () => ({ Spec: {}, JoinTokens: { Worker: 'SWMTKN-1-w', Manager: 'SWMTKN-1-m' } }))
    .on('GET', /^\/nodes/, () => ({ ManagerStatus: { Addr: '10.0.0.9:2377' } }));
  expect((await daemon.run(['restore', 'a.backup'], { stdin: 'SWMTKN-1-wrong' })).stderr).toContain('copied whole?');
  expect(daemon.requests).toEqual([]);
  const line = ['restore', '--advertise-addr', '10.0.0.9', '--data-path-addr', 'eth1', 'a.backup'];
  const { code, stdout, stderr } = await daemon.run(line, { stdin: `${token}\n` });
  expect([code, stdout]).toEqual([0, expect.stringContaining('tscluster join --token SWMTKN-1-w 10.0.0.9:2377')]);
  expect(daemon.posts()).toMatchObject([
    { path: '/tscluster/restore', query: { advertiseAddr: '10.0.0.9', dataPathAddr: 'eth1' } },
  ]);
  expect(stderr).toMatch(
    /^This restore replaces the cluster.* --rehearse .*\nWARNING: .* revoked .*: ci\. .*\nWARNING: it is behind NAT\n$/,
  );
});

test('on a member, restore lists what goes back, and a script needs --force', async () => {
  const token = `SWMTKN-1-${'a'.repeat(50)}-${'b'.repeat(25)}`;
  const cluster = { id: 'c', rootCa: { joinTokens: { manager: token } } };
  writeFileSync(join(daemon.dir, 'a.backup'), await buffer(sealBackup(cluster, Readable.from([]), 0)));
  const preview = { CreatedAt: '2026-01-01T00:00:00.000Z', Changes: ['service db goes back to db:1'], Stopped: ['db'] };
  daemon
    .on('GET', '/_ping', () => ({}))
    .on('GET', '/info', () => ({ Swarm: { NodeID: 'n1' } }))
    .on('GET', '/tscluster/access', () => [])
    .on('GET', '/swarm', () => ({ Spec: {} }))
    .on('POST', '/tscluster/restore/preview', () => preview)
    .on('POST', '/tscluster/restore/in-place', () => ({ ...preview, NodeID: 'n1', SetAside: '/data/set-aside/x' }));
  const refused = await daemon.run(['restore', 'a.backup'], { stdin: token });
  expect([refused.code, refused.stderr]).toEqual([
    1,
    expect.stringMatching(/ {2}service db goes back.*\n.*add --force/),
  ]);
  expect(daemon.posts().map(({ path }) => path)).toEqual(['/tscluster/restore/preview']);
  const { code, stdout } = await daemon.run(['restore', '--force', 'a.backup'], { stdin: token });
  expect([code, stdout]).toEqual([0, expect.stringMatching(/set-aside\/x.*tscluster service start db\n/s)]);
  expect(daemon.posts().at(-1)).toMatchObject({ path: '/tscluster/restore/in-place' });
  expect(daemon.posts().at(-1).query).not.toHaveProperty('takeOver');
});

test('a daemon that knows no rehearsal gets no request that it could take for a restore', async () => {
  writeFileSync(join(daemon.dir, 'restic.env'), 'RESTIC_REPOSITORY=/repository\nRESTIC_PASSWORD=x\n');
  daemon.on('GET', '/_ping', () => ({}));
  const rehearsal = await daemon.run(['restore', '--from', 'restic.env', '--rehearse']);
  expect(rehearsal).toMatchObject({ code: 1, stderr: expect.not.stringContaining('replaces') });
  expect((await daemon.run(['restore', '--rehearse', 'a.backup'])).stderr).toContain('--rehearse needs --from');
  expect(daemon.posts().map(({ path }) => path)).toEqual(['/tscluster/rehearsal']);
  const { stderr } = await daemon.run(['restore', '--from', 'restic.env']);
  expect(stderr).toMatch(/^This restore replaces the cluster.* use --rehearse\.\n/);
});

test.each([
  ['a script goes on', undefined, ['true', undefined]],
  ['a yes goes on', 'y', ['true', undefined]],
  ['a no starts nothing', 'n', ['true']],
])('a restore says what a partial backup lacks before it begins, and %s', async (_, answer, wholes) => {
  writeFileSync(join(daemon.dir, 'restic.env'), 'RESTIC_REPOSITORY=/repository\nRESTIC_PASSWORD=x\n');
  let shown = '';
  const screen = { isTTY: answer !== undefined, write: (text) => void (shown += text) };
  const terminal = { isTTY: true, read: () => [Buffer.from(`${answer}\n`)], size: () => undefined };
  const refusal = { ...fail(412, 'it has lost its images'), details: { code: 'partial_backup' } };
  daemon
    .on('GET', '/_ping', () => ({}))
    .on('POST', '/tscluster/restore/repository', ({ query }) => (query.whole ? refusal : fail(400, 'it began')));
  await daemon.run(['restore', '--from', 'restic.env', '--at', 'old'], { stdout: screen, stderr: screen, terminal });
  expect(daemon.posts().map(({ query }) => query.whole)).toEqual(wholes);
  expect(shown).toMatch(answer === 'n' ? /lost its images.*Nothing was restored/s : /lost its images.*it began/s);
});

test('a rehearsal of a partial backup advises no "--all --at", which would fail', async () => {
  const refusal = { ...fail(412, 'it has lost a volume'), details: { code: 'partial_backup' } };
  daemon
    .on('GET', '/_ping', () => ({}))
    .on('GET', '/info', () => ({ Swarm: {} }))
    .on('POST', '/tscluster/rehearsal', ({ query }) => (query.whole ? refusal : { BackupID: 'old' }));
  writeFileSync(join(daemon.dir, 'restic.env'), 'RESTIC_REPOSITORY=/srv/backups\nRESTIC_PASSWORD=p\n');
  const { stdout } = await daemon.run(['restore', '--from', 'restic.env', '--at', 'old', '--rehearse']);
  expect(stdout).toMatch(/volume restore --at old VOLUME .*\n.*volume restore --all +#/);
});

test.each([[['restore']], [['backup', 'verify']]])('%j refuses another file before it asks for a key', async (line) => {
  writeFileSync(join(daemon.dir, 'notes'), 'hello\n');
  const readLine = () => expect.fail('it asked');
  expect((await daemon.run([...line, 'notes'], { readLine })).stderr).toBe(
    'Error: this file is not a tscluster backup\n',
  );
});

test('"backup verify" without a file writes no backup of that name', async () => {
  expect((await daemon.run(['backup', 'verify'])).stderr).toContain('the file is missing');
  expect(daemon.requests).toEqual([]);
});

async function* nothing(): AsyncGenerator<Uint8Array> {}
