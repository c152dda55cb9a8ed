/**
 * `npm run bench -- install ROOT.tar [--archive] [--prepare]`: takes a package of `release/`
 * through its whole life in a fresh system under systemd, checks each step, and prints times and
 * sizes. `mmdebstrap --variant=minbase bookworm ROOT.tar` makes such a system. Needs root.
 */
import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { versionNumber } from '../../src/lib/installation.ts';
import { hostPrograms } from '../../src/worker/system/programs.ts';
import { page } from '../../test/e2e/cluster.ts';
import { Hosts, projectDir, until } from '../../test/e2e/hosts.ts';
import { serveLocalImages } from '../../test/e2e/images.ts';
import { Root } from '../../test/e2e/systemd-root.ts';
import { aptInstall, prepareRoot } from './root.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { archive: { type: 'boolean' }, prepare: { type: 'boolean' } },
});
assert(positionals[0] !== undefined, 'usage: npm run bench -- install ROOT.tar [--archive] [--prepare]');
const programPackages = hostPrograms.flatMap((one) => (one.where ? [] : one.package));
const dependencies = ['ca-certificates', 'libatomic1', ...programPackages].join(' ');
const prepared = prepareRoot(positionals[0], dependencies);
if (values.prepare) process.exit();

const name = `/root/tscluster_${versionNumber}_${process.arch === 'x64' ? 'amd64' : process.arch}`;
const way = values.archive
  ? {
      install: `${aptInstall} ${dependencies}; tar -xf ${name}.tar.gz -C /root; ${name}/install.sh`,
      upgrade: `${name}/install.sh`,
      remove: '/usr/local/lib/tscluster/install.sh --uninstall; rm -r /etc/tscluster',
    }
  : { install: `${aptInstall} ${name}.deb`, upgrade: `dpkg -i ${name}.deb`, remove: 'apt-get purge -qqy tscluster' };

/** The fresh system shares this machine's kernel, which may lack WireGuard. */
const plain = ['--data-path', 'plain'];
const init = `tscluster init ${plain.join(' ')}`;

const hosts = await Hosts.up({ prefix: 'tspk', network: '10.131.0', count: 2 });
const [host, other] = [hosts.host(1), hosts.host(2)];
const root = new Root(prepared, host);
const settings = () => root.ok('cat /etc/tscluster/daemon.env');
const processes = () => root.ok('ctr -n tscluster tasks ls | grep RUNNING | sort');
const megabytes = async (path: string) => Number.parseInt(await root.ok(`du -sxB1000000 ${path}`), 10);

async function timed(what: string, work: () => Promise<unknown>): Promise<void> {
  const began = performance.now();
  await work();
  console.log(`${what}: ${((performance.now() - began) / 1000).toFixed(2)} s`);
}

async function serving(): Promise<void> {
  await until('the published port', () => page(host.address, 8080));
  await until('3/3', () => root.ok('tscluster service ls | grep 3/3'));
  await until('names on the overlay', () => root.ok('tscluster exec web.1 wget -qO- http://web/'));
}

async function install(): Promise<void> {
  assert.equal((await root.run('command -v node npm git containerd')).stdout, '');
  console.log(await root.ok('. /etc/os-release; echo $PRETTY_NAME; cd /root; sha256sum --quiet -c SHA256SUMS'));
  console.log(`dependencies to download: ${await megabytes('/var/cache/apt/archives')} MB`);
  const before = await megabytes('/usr');
  await timed('from the file to 3/3 running', async () => {
    await timed('  install', () => root.ok(way.install));
    await timed('  init', () => root.ok(`${init} --hostname first --registry-mirror ${hosts.mirrors[0]}`));
    await root.ok(`tscluster network create shop; echo hi | tscluster secret create word -
      tscluster service create -d --name web --replicas 3 --network shop -p 8080:80 --secret word --init \
        --mount source=pages,target=/usr/share/nginx/html,volume-label=tscluster.one-node=false \
        --health-cmd true --health-interval 1s nginx`);
    await until('3/3', () => root.ok('tscluster service ls | grep 3/3'));
  });
  console.log(`installed, with dependencies: ${(await megabytes('/usr')) - before} MB`);
  await serving();
}

async function commands(): Promise<void> {
  for (const line of ['--help', 'node ls']) {
    const runs = `TIMEFORMAT='%R s, of processor time %U + %S s'; for i in {1..11}; do time tscluster ${line} >/dev/null; done`;
    console.log(`tscluster ${line}, median of 11: ${await root.ok(`(${runs}) 2>&1 | sort -n | sed -n 6p`)}`);
  }
  assert.equal(await root.ok('tscluster __complete service ps w'), 'web');
  assert.equal(await root.ok('systemd-analyze verify --man=no tscluster.service tscluster-halt.service 2>&1'), '');
  await root.ok(
    'tscluster backup /root/backup; tscluster join-token -q manager | tscluster backup verify /root/backup',
  );
  const again = await root.run('tscluster init --hostname first');
  assert.match(again.stderr, /already part of a(?![^]*leave)/);
}

async function upgrade(): Promise<void> {
  const daemon = () => root.ok('systemctl show -p MainPID tscluster');
  const [before, oldDaemon] = [[await processes(), await settings()], await daemon()];
  await timed('installing again', () => root.ok(way.upgrade));
  assert.notEqual(await daemon(), oldDaemon);
  await serving();
  await root.ok('systemctl restart tscluster-halt');
  await timed('systemctl stop', () => root.ok('systemctl stop tscluster'));
  await until('an answer without the daemon', () => page(host.address, 8080));
  await timed('systemctl start', () => root.ok('systemctl start tscluster'));
  await serving();
  assert.deepEqual([await processes(), await settings()], before);
}

/** The second shutdown finds the daemon stopped. */
async function shutdown(): Promise<void> {
  const script = `trap "sleep 2; echo INT \\$(wget -qO- http://${hosts.outside}:5000/v2/); exit" INT; while sleep 1; do :; done`;
  await root.ok(`tscluster service create -d --name db --stop-signal SIGINT --restart-condition none \
    --mount type=bind,source=/run/tscluster/tscluster.sock,target=/api.sock busybox sh -c '${script}'`);
  const running = () =>
    until('1/1', () => root.ok('tscluster service ls | grep 1/1; tscluster exec db.1 test -S /api.sock'));
  await running();
  const tasks = await root.ok('tscluster service ps -q db web');
  for (const before of ['systemctl restart tscluster', 'systemctl stop tscluster']) {
    await root.ok(before);
    await timed(`shutdown after ${before}`, () => root.halt('orderly'));
    await root.boot().then(serving).then(running);
  }
  assert.equal(await root.ok('tscluster service ps -q db web'), tasks);
  assert.equal(await root.ok('tscluster service logs --raw db'), 'INT {}\nINT {}');
  await root.ok('tscluster service rm db');
}

async function reboot(): Promise<void> {
  await root.halt('power cut');
  await timed('from boot to 3/3 running', () => root.boot().then(serving));
  assert.equal(await root.ok('tscluster node ls --format {{.Hostname}}'), 'first');
  assert.match(await root.ok('tscluster leave --force'), /systemctl disable --now tscluster/);
}

async function wrongFlags(): Promise<void> {
  const before = await settings();
  for (const flag of [
    '--api-addr 192.0.2.1',
    '--api-addr 0.0.0.0:2377',
    '--snapshotter none',
    '--containerd /none',
    '--label a=b,c',
  ]) {
    const { code, stderr } = await root.run(`${init} ${flag}`);
    console.log(`init ${flag}: ${stderr.trim().split('\n').at(-1)?.trim()}`);
    assert.deepEqual([code, await settings()], [1, before]);
    assert.doesNotMatch(stderr, / info +daemon/);
    await root.ok('tscluster info');
  }
}

async function joinAndReboot(): Promise<void> {
  await other.start();
  await other.ok(['init', ...plain]);
  const token = (await other.ok(['join-token', '-q', 'worker'])).trim();
  const label = 'a "b" $c \\d';
  const line = `tscluster join --hostname second --label 'odd=${label}' --token ${token} ${other.address}`;
  await root.ok(`systemctl disable --now tscluster; ${line}`);
  await timed('shutdown', () => root.halt('orderly'));
  await root.boot();
  await until('the daemon', () => root.ok('systemctl is-active tscluster'));
  const describe = ['node', 'inspect', 'second', '--format', '{{.Status.State}} {{.Description.Engine.Labels.odd}}'];
  await until('the worker', async () => (await other.ok(describe)).trim() === `ready ${label}` || undefined);
  assert.match(await root.ok(line), /back in its cluster/);
}

async function wrongUnit(): Promise<void> {
  const journal = await root.ok(`systemctl stop tscluster
    systemd-run -q -u own -p Type=notify -p NotifyAccess=all -p PrivateTmp=yes -p SyslogIdentifier=own tscluster daemon
    systemctl stop own; systemctl start tscluster; journalctl --sync; journalctl -t own`);
  assert.match(journal, /hides the daemon's mounts/);
}

async function remove(): Promise<void> {
  assert.match(await root.ok(way.remove), /still in a cluster/);
  assert.equal(await root.ok(`find /usr /etc /var/cache -name '*tscluster*'`), '');
  await root.ok('test -e /var/lib/tscluster/identity.json; ! systemctl is-active tscluster');
  const journal = await root.ok('journalctl -qt tscluster -ocat');
  assert.match(journal, /daemon: ready/);
  assert.doesNotMatch(await root.ok('journalctl -qu containerd -ocat'), /^panic: /m);
  assert.doesNotMatch(journal, /\(node:\d+\)|unrecognized flag|hides the daemon|cannot give all/);
  console.log(['warnings in the journal:', ...(journal.match(/^\S+ (warn|error) .*/gm) ?? ['none'])].join('\n  '));
}

try {
  await serveLocalImages(hosts);
  cpSync(join(projectDir, 'release'), join(root.folder, 'root'), { recursive: true });
  await root.boot();
  for (const step of [install, commands, upgrade, shutdown, reboot, wrongFlags, joinAndReboot, wrongUnit, remove])
    await step();
  console.log('Every check passed.');
} catch (error) {
  console.error(error);
  console.error((await root.run('journalctl -n 40; tscluster service ps --no-trunc web')).stdout);
  process.exitCode = 1;
} finally {
  await root.halt('power cut');
  await hosts.down();
}
