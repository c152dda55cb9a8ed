/** `ssh://` and `install` against real sshd. Each test of `install` continues the one before. */
import { chownSync, existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { sealRelease } from '../../scripts/package/release.ts';
import { writeFiles } from '../../scripts/package/tree.ts';
import { version } from '../../src/lib/installation.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, containerMap, nodeTable } from './cluster.ts';
import { type Host, Hosts, type Result } from './hosts.ts';
import { serveLocalImages } from './images.ts';
import {
  commitOf,
  connectPrevious,
  getVersion,
  hasPreviousCommit,
  lastRelease,
  previousProgram,
} from './previous-version.ts';
import { groupId, lacksSshd, SshHosts } from './ssh-hosts.ts';

const isSkipped = lacksSshd || ![commitOf['0.9.0'], lastRelease].every(hasPreviousCommit);
const previousVersion = getVersion(lastRelease);
let hosts: Hosts;
let ssh: SshHosts;
let n1: Host, n2: Host, n3: Host, n4: Host, n5: Host, n6: Host;
let oldProgram: string;
let restarted: string[] = [];

const startOld = (host: Host, program = oldProgram) =>
  host.startEngine(process.execPath, [program, 'daemon', ...host.daemonFlags]);
const roles = async (host: Host) => (await nodeTable(host)).map(({ manager }) => (manager ? 'manager' : 'worker'));
const install = (folder: string, ...named: Host[]) =>
  `tscluster install --package ${folder} ${named.map((host) => ssh.url(host)).join(' ')}`;

async function restart(host: Host): Promise<void> {
  restarted.push(host.name);
  await host.stop();
  await host.start();
}

/** On a busy machine `doctor` may find the disk slow, and nothing else. */
function expectDone({ code, stdout, stderr }: Result): void {
  expect(stdout, stderr).toContain('Checked:');
  const faults = stdout.match(/^\[.*/gm) ?? [];
  expect(faults.filter((line) => !line.startsWith('[disk'))).toEqual([]);
  expect(code).toBe(faults.length === 0 ? 0 : 1);
}

async function expectFailure(line: string, text: string | RegExp, input?: string): Promise<void> {
  const { code, stderr } = await ssh.run(line, input);
  expect(stderr).toMatch(text);
  expect(code).toBe(1);
}

beforeAll(async () => {
  if (isSkipped) return;
  hosts = await Hosts.up({ prefix: 'tssh', network: '10.205.51', count: 6 });
  [n1, n2, n3, n4, n5, n6] = hosts.hosts;
  await serveLocalImages(hosts);
  oldProgram = await previousProgram(lastRelease);
  for (const [name, packaged] of Object.entries({ new: version, old: previousVersion })) {
    const folder = join(hosts.dir, name);
    writeFiles(folder, { [`tscluster_${packaged.replace(/\+.*/, '')}_amd64.deb`]: packaged });
    sealRelease(folder);
    writeFiles(folder, { VERSION: packaged });
  }
  ssh = new SshHosts(hosts);
  await ssh.start();
});
afterAll(() => hosts?.down());
afterEach(() => {
  ssh.configure('');
  ssh.restart = restart;
  restarted = [];
});

describe.skipIf(isSkipped)('install on bare hosts', () => {
  test('names the obstacles of all hosts, and changes none', async () => {
    writeFiles(n2.dir, { arch: 'riscv64' });
    await n3.run('ip', ['address', 'add', '10.205.52.3/24', 'dev', 'eth0']);
    await expectFailure(
      `${install('old', n1, n2, n3)} ${ssh.url(n4, 'root')} ${ssh.url(n5, 'member')}`,
      /n2: it is riscv64.*\n.*n3: .*--advertise-addr.*10.205.52.3.*\n.*n4: Please login as.*\n.*n5: member may not use sudo/,
    );
    writeFiles(n2.dir, { arch: 'amd64' });
    await expectFailure(install('old', n1, n1), 'n1: it is named twice');
    ssh.configure('UserKnownHostsFile /dev/null');
    await expectFailure(install('old', n1), 'n1: Host key verification failed');
    expect(existsSync(join(n1.dir, 'installed'))).toBe(false);
  });

  test("founds no encrypted cluster on Tailscale's addresses", async () => {
    const ip = async (line: string) => expect(await n4.run('ip', line.split(' '))).toMatchObject({ code: 0 });
    await ip('link add tailscale0 up type bridge');
    await ip('address add 100.64.0.4/32 dev tailscale0');
    await expectFailure(
      `${install('new', n4)} --advertise-addr tailscale0`,
      /nothing was installed:\n.*n4: 100.64.0.4 belongs to Tailscale.*--data-path plain/,
    );
    await ip('link delete tailscale0');
    expect(existsSync(join(n4.dir, 'installed'))).toBe(false);
  });

  test("stops for a bad pool and for another program's VXLAN", async () => {
    await expectFailure(`${install('new', n4)} --gateway-pool 10.20.0.0`, 'invalid base pool');
    await n5.run('ip', 'link add theirs up type vxlan id 7 dstport 4789'.split(' '));
    await expectFailure(install('new', n4, n5), /nothing was installed:\n +n5: another program .* udp\/4789/);
    expect(existsSync(join(n4.dir, 'installed'))).toBe(false);
  });

  test('names a remedy for NAT that works on a host without settings', async () => {
    const asRoot = async (script: string) =>
      expect(await ssh.run('ssh admin@n5 sudo sh', script)).toMatchObject({ code: 0 });
    await asRoot('mv /etc/tscluster /etc/aside');
    const line = `${install('new', n5)} --advertise-addr 203.0.113.5`;
    const [, remedy] = (await ssh.run(line)).stderr.split('as root: ');
    await asRoot(remedy.replace('PUBLIC_ADDRESS', '203.0.113.5'));
    // The check of the port comes after that of the address.
    await expectFailure(line, 'n5: another program');
    await asRoot('rm -r /etc/tscluster; mv /etc/aside /etc/tscluster');
  });

  test('prints the commands for a firewall in the way, and then makes three managers', async () => {
    const line = `${install('old', n1, n2, n3)} --advertise-addr 10.205.51.0/24 --data-path plain`;
    const wall = 'table ip wall { chain in { type filter hook input priority 0; iif eth0 tcp dport 2377 reject; }; }';
    ssh.restart = startOld;
    await n1.run('nft', [wall]);
    await expectFailure(
      line,
      /n1: creating a cluster with a plain data path.*n2: trying again.*n1# ufw allow from 10.205.51.2 to any port 2377 proto tcp/s,
    );
    expect(await n1.run('nft', ['delete table ip wall'])).toMatchObject({ code: 0 });
    await n1.ok(beCalm);
    const result = await ssh.run(line);
    expectDone(result);
    expect(result.stderr).toContain(`export TSCLUSTER_HOST=${[n1, n2, n3].map((host) => ssh.url(host))}\n`);
    expect(await roles(n1)).toEqual(['manager', 'manager', 'manager']);
  });

  test('gives two hosts one manager, and changes nothing in a second run', async () => {
    const pools = '--default-addr-pool 10.205.128.0/17 --gateway-pool 10.21.0.0/16 --ingress-pool 10.22.0.0/16';
    const { stderr } = await ssh.run(`${install('new', n4, n5)} ${pools} --take-data-path-port`);
    expect(stderr).toContain('n5: ready, a worker');
    expect(stderr).not.toContain('only for a new cluster');
    expect(await n4.ok(['info'])).toMatch(/10.205.128.0\/17.*10.21.0.0\/16.*10.22.0.0\/16/s);
    await n4.ok(beCalm);
    const again = await ssh.run(`${install('new', n5, n4)} --data-path plain`);
    expectDone(again);
    expect(again.stderr).toContain('the data path stays encrypted');
    const lastLine = again.stderr.trim().split('\n').at(-1);
    expect(await ssh.run(`${lastLine}; tscluster info --format {{.Name}}`)).toMatchObject({ stdout: 'n4\n' });
    expect(await roles(n4)).toEqual(['manager', 'worker']);
    expect(await n4.ok(['info'])).toContain('Data path: encrypted\n');
    expect(restarted.sort()).toEqual(['n4', 'n5']);
  });

  test('refuses a member of another cluster, and an older version', async () => {
    await expectFailure(install('new', n1, n5), 'n5: it is in another cluster');
    writeFiles(n4.dir, { installed: '99.0.0' });
    await expectFailure(install('new', n4), 'n4: it has 99.0.0, which is newer');
    writeFiles(n4.dir, { installed: version });
    await n5.ok(['leave']);
    await n4.stop();
    await expectFailure(install('new', n4), 'n4: it has the data of a cluster');
    expect(restarted).toEqual([]);
  });

  test('founds a plain cluster if asked, from a machine whose only program is ssh', async () => {
    const { stderr } = await ssh.run(`PATH=$HOME/bin; ${install('new', n5)} --data-path plain`);
    expect(stderr).toMatch(/n5: creating a cluster with a plain data path\n.*\nexport TSCLUSTER_HOST=\S+\n$/s);
    expect(await n5.ok(['info'])).toContain('Data path: plain');
    await n5.ok(['leave', '--force']);
  });
});

describe.skipIf(isSkipped)('ssh:// to a daemon of the last release', () => {
  const ask = (user: string) => `tscluster -H ${ssh.url(n1, user)} info --format {{.ServerVersion}}`;
  const answered = { code: 0, stdout: `${previousVersion}\n` };
  /** On a busy machine, a login takes long enough to be announced. */
  const quiet = expect.stringMatching(/^(Waiting for the login .*\n)?$/);
  beforeAll(() => chownSync(n1.socket, 0, groupId));

  test.each([
    ['sudo, without forwarding', 'admin'],
    ['the group, without forwarding', 'member'],
    ['forwarding, where no Node.js is found', 'plain'],
  ])('gets in by %s, whatever RemoteCommand says', async (_, user) => {
    ssh.configure('RemoteCommand bash -l\nRequestTTY force');
    expect(await ssh.run(ask(user))).toEqual({ ...answered, stderr: quiet });
  });

  test("shows the host's answer to root, and the way in to a user without rights", async () => {
    await expectFailure(ask('root'), 'Please login as the user admin.');
    await expectFailure(ask('guest'), 'usermod -aG tscluster guest');
  });

  test('opens and uses a shared connection', async () => {
    const shared = `ControlMaster auto\nControlPersist 10m\nControlPath ${hosts.dir}/shared`;
    ssh.configure(shared);
    expect(await ssh.run(ask('admin'))).toMatchObject(answered);
    ssh.configure(`${shared}\nPubkeyAuthentication no`);
    expect(await ssh.run(ask('admin'))).toMatchObject(answered);
    await ssh.run('ssh -O exit admin@n1');
  });

  test('shows a prompt while the login waits for it', async () => {
    const proxy = '#!/bin/sh\necho Sign in >&2; until grep -q Sign shown; do sleep 0.1; done; exec busybox nc "$@"';
    writeFiles(hosts.dir, { proxy });
    ssh.configure(`ProxyCommand ${hosts.dir}/proxy %h %p`);
    expect(await ssh.run(`${ask('admin')} 2>shown`)).toMatchObject(answered);
  });

  describe('with several addresses', () => {
    const askName = () => `tscluster -H ${[n1, n2, n3].map((host) => ssh.url(host))} info --format {{.Name}}`;
    const silentFirst = 'Host n1\nProxyCommand sh -c "cat >/dev/null"\nHost *';

    test('passes over a silent host, and leaves no login behind', async () => {
      ssh.configure(silentFirst);
      const { code, stderr } = await ssh.run(`export TMPDIR=$HOME; ${askName()}`);
      expect(stderr).toMatch(/^(Waiting .*\n)?Using ssh:\S+, because ssh:..admin@n1\S+ does not answer.\n$/);
      expect(code).toBe(0);
      await expect.poll(() => readdirSync(hosts.dir).join()).not.toContain('tscluster-ssh-');
    });

    test.each([
      ['the first', ''],
      ['the next', silentFirst],
    ])('lets only %s host ask a user who is slow to answer', async (_, lines) => {
      writeFiles(hosts.dir, { questions: '', user: '#!/bin/sh\necho "$1" >>questions; sleep 2; echo yes' });
      ssh.configure(`${lines}\nBatchMode no\nUserKnownHostsFile /dev/null`);
      const { code, stdout, stderr } = await ssh.run(
        `export SSH_ASKPASS=$HOME/user SSH_ASKPASS_REQUIRE=force; ${askName()}`,
      );
      expect(code, stderr).toBe(0);
      const asked = readFileSync(join(hosts.dir, 'questions'), 'utf8').match(/(?<=authenticity of host ')[\d.]+/g);
      expect(asked).toEqual([hosts.hosts.find(({ name }) => name === stdout.trim()).address]);
    });
  });

  test('carries megabytes into a container and back, with the end of the input', async () => {
    await n1.ok(['service', 'create', '-q', '--name', 'web', '--update-monitor', '1ms', 'nginx']);
    const exec = `tscluster -H ${ssh.url(n1)} exec -i web.1 cat`;
    const result = await ssh.run(`head -c 12M /dev/urandom >data; ${exec} <data | cmp - data`);
    expect(result).toEqual({ code: 0, stdout: '', stderr: quiet });
  });
});

// 3f7fa91 is the first release with a package.
describe.skipIf(isSkipped).each(isAll ? ['3f7fa91', '0.4.0', '0.9.0'] : ['0.9.0'])(
  'install on a cluster of %s',
  (name) => {
    test('stops the daemon before it installs, and a second run goes on from there', async () => {
      const program = await previousProgram(commitOf[name]);
      await startOld(n6, program);
      writeFiles(n6.dir, { installed: getVersion(commitOf[name]) });
      await connectPrevious(program, n6).ok(['init', ...(name === '3f7fa91' ? [] : ['--data-path', 'plain'])]);
      await expect.poll(() => nodeTable(n6)).toMatchObject([{ status: 'Ready' }]);
      const line = `mkdir -p ${name}; cd ${name}; ${install('../new', n6)}`;
      ssh.restart = () => Promise.reject(new Error('Failed to start'));
      await expectFailure(line, /failover pause.*sections? .*0\.10\.0.*n6: stopping.*Error: n6: .*Failed to start/s);
      expect(n6.alive).toBe(false);
      ssh.restart = restart;
      const result = await ssh.run(line);
      expectDone(result);
      const backups = readdirSync(join(hosts.dir, name));
      expect(backups).toHaveLength(1);
      expect(result.stderr).toContain(`Its backup file is ${join(hosts.dir, name, backups[0])}.`);
      expect(await n6.ok(['node', 'ls', '--format', '{{.Hostname}} {{.EngineVersion}}'])).toBe(`n6 ${version}\n`);
      await n6.ok(['leave', '--force']);
      await n6.stop();
      rmSync(join(n6.dir, 'data'), { recursive: true });
    });
  },
);

describe.skipIf(isSkipped)('install on a cluster of the last release with autolock', () => {
  let key: string;
  const upgrade = () => install('new', n1, n2, n3);

  test('does not begin while a manager is unreachable, or with a wrong key', async () => {
    await n3.stop();
    await expect.poll(async () => (await nodeTable(n1)).map(({ manager }) => manager)).toContain('Unreachable');
    await expectFailure(install('new', n1, n2), 'manager n3 is unreachable');
    await startOld(n3);
    await n1.ok(['update', '--autolock']);
    key = await n1.ok(['unlock-key', '-q']);
    await expectFailure(upgrade(), 'that is not the unlock key', 'SWMKEY-1-wrong\n');
    expect(restarted).toEqual([]);
  });

  test("takes a backup, and stops at the first failure with that host's journal", async () => {
    ssh.restart = (host) => (restarted.push(host.name), Promise.reject(new Error('No space left on device')));
    await expectFailure(upgrade(), /The journal of (n\d) ends with:\n.+Error: \1: apt-get failed.*No space left/s, key);
    expect(restarted).toHaveLength(1);
    const backup = readdirSync(hosts.dir).find((name) => name.endsWith('.backup'));
    expect(await n1.ok(['backup', 'verify', join(hosts.dir, backup)])).toContain('1 service');
  });

  test('completes an interrupted upgrade, and no container restarts', async () => {
    const before = await containerMap(hosts);
    const pidFile = join(hosts.dir, 'pid');
    ssh.restart = (host) => {
      if (existsSync(pidFile)) process.kill(Number(readFileSync(pidFile, 'utf8')), 'SIGINT');
      rmSync(pidFile, { force: true });
      return restart(host);
    };
    expect((await ssh.run(`echo $$ >pid; ${upgrade()}`, key)).code).not.toBe(0);
    expectDone(await ssh.run(upgrade(), key));
    expect(restarted.sort()).toEqual(['n1', 'n2', 'n3']);
    expect(await n1.ok(['node', 'ls', '--format', '{{.EngineVersion}}'])).toBe(`${version}\n`.repeat(3));
    expect(await containerMap(hosts)).toBe(before);
  });

  test('adds a host to the cluster of -H, and lists the nodes that were not named', async () => {
    const result = await ssh.run(`tscluster -H ${ssh.url(n1)} install --package new --role worker ${ssh.url(n5)}`);
    expectDone(result);
    expect(result.stderr).toContain(`n2: not named, keeps ${version}`);
    expect(result.stdout + result.stderr).not.toContain('SWMTKN');
    expect(await roles(n1)).toEqual(['manager', 'manager', 'manager', 'worker']);
  });
});
