/**
 * The install and the guide on two guests with ufw and a third with firewalld, and what befalls a
 * cluster afterwards. Each test builds the cluster as far as it needs it, so that it also runs alone.
 * The first guest is a Debian 12 without swap, and the others are Debian 13.
 */

import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { version } from '../../src/lib/installation.ts';
import { capture } from '../e2e/capture.ts';
import { beQuick, nodeTable, running, taskTable } from '../e2e/cluster.ts';
import { must } from '../e2e/hosts.ts';
import { askRoute, underLoad } from '../e2e/route-load.ts';
import { expected, fillHostFolder, lookInside, projectOf } from '../fixtures/everyday-lines.ts';
import {
  bePatient,
  converged,
  create,
  expectNginx,
  expectNoWarning,
  expectWayOut,
  inside,
  install,
  nodesOf,
  pids,
  runtimeOf,
} from './checks.ts';
import { eventually, Guest } from './guest.ts';
import { openingOf, Reader, setUp, stepsOf } from './guide.ts';
import { outside, wire } from './lab.ts';
import { onLaptop } from './laptop.ts';

const [host1, host2, host3] = [new Guest(1, 12), new Guest(2), new Guest(3)];
const two = [host1, host2];
const three = [...two, host3];
const reader = new Reader(three);
const firewallOf = (guest: Guest) => (guest === host3 ? 'firewalld' : 'ufw');

function once<T>(work: () => Promise<T>): () => Promise<T> {
  let done: Promise<T> | undefined;
  return () => (done ??= work());
}

const installed = once(async () => {
  await Promise.all(three.map((guest) => setUp(guest, firewallOf(guest), 'bare')));
  for (const guest of three) await guest.sh('! command -v containerd haproxy tscluster');
  await Promise.all([host2, host3].map((guest) => guest.confineWg()));
  await Promise.all([install(three), eventually(() => host1.ok(bePatient))]);
});

/** No public CA is in reach, so the cluster's own signs. */
const shop = {
  'compose.yaml': 'services:\n  web:\n    build: .\n    x-routes: ["shop.example.com:80,tls=internal"]\n',
  Dockerfile: 'FROM docker.io/library/busybox\nCOPY index.html /\nSTOPSIGNAL SIGKILL\nCMD ["httpd", "-f"]\n',
  'index.html': 'Built from a folder',
};

const deployed = once(async () => {
  await installed();
  const { code, stdout } = await onLaptop('-H ssh://debian@host1 stack deploy --build shop', shop);
  expect(code, stdout).toBe(0);
  return stdout;
});

const threeNodes = once(async () => {
  await installed();
  await reader.follow(stepsOf('Run a service'));
});

async function allReady(guests: readonly Guest[]): Promise<void> {
  for (const guest of guests) {
    await eventually(async () => {
      const states = (await nodeTable(guest)).map(({ status, manager }) => `${status} ${manager}`);
      expect(states).toEqual(guests.map(() => expect.stringMatching(/^Ready (Leader|Reachable)$/)));
    });
  }
}

/** A task on each node finds each of them by name, and sends it more than one packet. */
async function expectOverlay(name: string, flags: readonly string[]): Promise<void> {
  await createOverlay(name, flags);
  await expectConnected(name);
  await host1.ok(['service', 'rm', name]);
}

async function createOverlay(name: string, flags: readonly string[]): Promise<void> {
  await host1.ok(['network', 'create', '--driver', 'overlay', ...flags, name]);
  await create(host1, name, ['--mode', 'global', '--network', name, 'busybox', 'httpd', '-f', '-h', '/bin']);
}

async function expectConnected(name: string): Promise<void> {
  const tasks = await running(host1, name);
  expect(tasks.length).toBeGreaterThan(1);
  const fetchAll = `for at in ${name} $(nslookup -type=a tasks.${name} | awk '/^Address: /{print $2}'); do
    timeout 60 wget -qO- http://$at/busybox | cmp - /bin/busybox; echo same; done`;
  for (const { id } of tasks)
    await eventually(async () =>
      expect((await inside(host1, id, fetchAll)).split('\n')).toHaveLength(tasks.length + 1),
    );
  for (const { id } of tasks) await expectWayOut(host1, id);
}

afterAll(() => Promise.all(three.map((guest) => guest.destroy())));

async function expectShop(): Promise<void> {
  const root = await host1.ok(['route', 'ca']);
  const script = 'curl -fsS -m 60 --cacert <(cat) --connect-to "::$0:" https://shop.example.com/';
  for (const { address } of three)
    expect(await eventually(() => must('bash', ['-c', script, address], root))).toBe(shop['index.html']);
}

test('two commands on the laptop take three bare guests to an answer over HTTPS', async () => {
  expect(await deployed()).toContain('https://shop.example.com');
  await expectShop();
  await allReady(three);
  expect(await host1.ok(['node', 'ls', '--format', '{{.EngineVersion}}'])).toBe(`${version}\n`.repeat(3));
});

test("install leaves no idle HAProxy of Debian's", async () => {
  await installed();
  for (const guest of three) {
    const unit = await guest.sh('systemctl show --property ActiveState,UnitFileState haproxy');
    expect(unit).toBe('ActiveState=inactive\nUnitFileState=disabled\n');
  }
});

test.for([
  [12, 'runc', host1],
  [13, 'crun', host3],
] as const)('everyday Compose lines work on Debian %i, where the daemon picks %s', async ([debian, runtime, guest]) => {
  await installed();
  expect(await guest.sh('cut -d. -f1 /etc/debian_version')).toBe(`${debian}\n`);
  await guest.sh(fillHostFolder('/srv/lines'));
  const stack = `debian${debian}`;
  const project = projectOf(
    { folder: '/srv/lines', socket: '/run/tscluster/tscluster.sock' },
    { deploy: { placement: { constraints: [`node.hostname==${guest.name}`] } } },
  );
  const { code, stdout } = await onLaptop(`-H ssh://debian@host1 stack deploy --detach=false ${stack}`, project);
  expect(code, stdout).toBe(0);
  const seen = await lookInside((service, script) => guest.ok(['exec', `${stack}_${service}.1`, 'sh', '-c', script]));
  expect(seen).toEqual({ main: expected, exec: expected });
  expect(await runtimeOf(guest, `${stack}_mounts`)).toBe(runtime);
  expect(await runtimeOf(guest, `${stack}_hardened`)).toBe('runc');
  expect(await inside(guest, `${stack}_mounts.1`, 'cat /proc/1/oom_score_adj')).toBe('0');
  await guest.ok(['stack', 'rm', '--volumes', stack]);
});

test('on the small guest a leak is killed beside a task that spins, the site answers, and nothing fails over', async ({
  annotate,
}) => {
  await installed();
  expect(await host1.sh('swapon --show')).toBe('');
  const here = ['--constraint', 'node.hostname==host1', '--restart-condition', 'none', '--stop-signal', 'SIGKILL'];
  const onSignal = (work: string) => [...here, 'whoami', 'perl', '-e', `sleep 1 until -e '/go'; ${work}`];
  await create(host1, 'small', [...here, '--route', 'small.test:80,tls=internal', 'whoami']);
  await create(host1, 'spin', onSignal('1 while 1'));
  await create(host1, 'leak', onSignal(`push @kept, 'x' x 1e6 while 1`));
  const addresses = two.map(({ address }) => address);
  for (const address of addresses)
    await eventually(async () => expect(await askRoute(address, 'small.test')).toMatch(/^200 /));
  const measure = readFileSync(new URL('protected-share.pl', import.meta.url), 'utf8');
  const readShare = async (file: string) => Number(await host1.sh(`perl - $(pidof -s haproxy) ${file}`, measure));
  expect(await readShare('haproxy')).toBeGreaterThan(0.5);
  // These depend on what other units have mapped, such as systemd-resolved.
  for (const file of ['libssl', 'libcrypto'])
    await annotate(`${(await readShare(file)).toFixed(2)} of ${file} is protected`);
  const tasks = async () => (await host1.ok(['node', 'ps', '--quiet', 'host1', 'host2', 'host3'])).split('\n').sort();
  const before = await tasks();
  const since = (await host1.sh('date +%s')).trim();

  onTestFinished(async () => {
    await host1.ok(bePatient);
    await host1.ok(['service', 'rm', 'small', 'spin', 'leak']);
  });
  await host1.ok(beQuick);
  const leak = async () => {
    for (const task of ['spin.1', 'leak.1']) await inside(host1, task, 'touch /go');
    await eventually(async () => expect((await taskTable(host2, 'leak'))[0].state).toMatch(/^Failed/));
  };
  const load = await underLoad(addresses, 'small.test', leak, 20);

  await annotate(`${load.sent} requests`);
  expect(load.lost).toEqual([]);
  expect((await taskTable(host2, 'leak'))[0].error).toContain('out of memory');
  expect((await host1.sh('dmesg')).match(/(?<=Killed process \d+ )\S+/g)).toEqual(['(perl)']);
  const until = (await host1.sh('date +%s')).trim();
  expect(await host2.ok(['events', '--since', since, '--until', until, '--filter', 'type=node'])).not.toContain('down');
  expect(before).toEqual(expect.arrayContaining(await tasks()));
  expect(await nodesOf(host1, 'spin')).toEqual(['host1']);
});

test('root is locked, and the group lets a user in who has no sudo', async () => {
  await installed();
  expect((await onLaptop('-H ssh://root@host2 version')).stdout).toContain('Please login as the user debian.');
  await host2.sh('rm /etc/sudoers.d/debian');
  const advice = /usermod .*/.exec((await onLaptop('-H ssh://debian@host2 version')).stdout);
  await host2.sh(advice?.[0] ?? 'false');
  expect(await onLaptop('-H ssh://debian@host2 version')).toMatchObject({ code: 0 });
});

test('a service runs as the guide says, and all guests answer its port', async () => {
  await threeNodes();
  expect(await nodesOf(host1, 'web')).toEqual(['host1', 'host2', 'host3']);
  await expectNginx(three, 8080);
  await expectNoWarning(host1);
  for (const guest of two) expect(await guest.sh('ufw status verbose')).toMatch(/: active.*deny \(incoming\)/s);
});

test('a restart of systemd-networkd deletes no rule, and loses no request', async () => {
  await threeNodes();
  await expectNginx([host1], 8080);
  const rules = await host2.sh('ip rule');
  // When this rule has gone, networkd has cleaned up.
  const restart = host2.sh(`ip rule add pref 900 lookup 900 protocol 116; systemctl restart systemd-networkd
    while [ -n "$(ip rule show pref 900)" ]; do sleep 1; done; ip rule`);
  const done = new AbortController();
  const ask = async () => {
    for (let after = 0; after < 12; after += Number(done.signal.aborted))
      await must('curl', ['-fsS', '-m', '30', `http://${host1.address}:8080/`]);
  };
  const [left] = await Promise.all([restart.finally(() => done.abort()), ask()]);
  expect(left).toBe(rules);
});

test('udev leaves the hardware addresses of links as they were made', async () => {
  await threeNodes();
  expect(await host1.sh('cat /sys/class/net/{ing0,tscg*}/address')).toMatch(/^(02:42:.*\n){2,}$/);
});

test('containers reach each other and the outside by name', async () => {
  await threeNodes();
  await expectOverlay('plain', []);
});

const markers = ['Welcome to nginx!', shop['index.html'], 'BusyBox'];
const withSealed = once(async () => {
  await deployed();
  await threeNodes();
  await createOverlay('sealed', ['--opt', 'encrypted']);
  // The load consists of POSTs, which the shop's server refuses.
  await create(host1, 'site', [
    '--constraint',
    'node.hostname==host2',
    '--route',
    'site.test:80,tls=internal',
    'whoami',
  ]);
  for (const { address } of three)
    await eventually(async () => expect(await askRoute(address, 'site.test')).toMatch(/^200 /));
});

function overhear() {
  return capture(wire, markers, async () => {
    await expectShop();
    await expectNginx(three, 8080);
    await expectConnected('sealed');
  });
}

test("the kernel's tunnel hides routes, published ports and an encrypted network, without ESP", async () => {
  await withSealed();
  expect(await overhear()).toEqual({ kinds: ['tcp/2377', 'udp/2377'], markers: [] });
  for (const guest of three) expect(await guest.sh('ip -brief link show type wireguard')).toMatch(/^tscw/);
});

test('a deleted tunnel lets nothing leave in clear, and comes back', async () => {
  await withSealed();
  await expectShop();
  const remove = (guest: Guest) => guest.sh('ip link delete "$(wg show interfaces)"');
  const addresses = three.map(({ address }) => address);
  const repaired = () => Promise.all([host2, host3].map(remove)).then(() => expectNginx(three, 8080));
  const seen = await capture(wire, markers, () => underLoad(addresses, 'site.test', repaired, 20));
  expect(seen.markers).toEqual([]);
  expect(seen.kinds).not.toContain('udp/4789');
});

test('the tunnel stays while a firewall closes the plain port', async () => {
  await withSealed();
  const { code, stderr } = await host1.cli(['update', '--data-path', 'plain']);
  expect([code, stderr]).toEqual([1, expect.stringMatching(/stays encrypted:\n.*node host\d: .*udp\/4789/s)]);
  await eventually(() => expectNoWarning(host1));
});

test('on a plain path IPsec needs no further rule, and the tunnel needs its module; changes lose no request', async () => {
  await withSealed();
  for (const guest of three) await guest.sh(openingOf(firewallOf(guest), 'plain').join('\n'));
  await eventually(() => expectNoWarning(host1));
  await expectShop();
  await expectNginx(three, 8080);
  const before = await Promise.all(three.map(pids));
  const change = async (mode: string) => {
    const addresses = three.map(({ address }) => address);
    const load = await underLoad(addresses, 'site.test', () => host1.ok(['update', '--data-path', mode]), 20);
    expect(load.lost, load.lost.slice(0, 10).join('\n')).toEqual([]);
    expect(load.sent).toBeGreaterThan(0);
  };
  await change('plain');
  // The command does not wait until the idle tunnels are gone, and they send keepalives.
  for (const guest of three) await eventually(async () => expect(await guest.sh('wg show interfaces')).toBe(''));
  expect(await overhear()).toEqual({ kinds: ['esp', 'tcp/2377', 'udp/4789'], markers: markers.slice(0, 2) });

  await host2.sh('modprobe -r wireguard; echo install wireguard /bin/false >/etc/modprobe.d/none.conf');
  expect((await host1.cli(['update', '--data-path', 'encrypted'])).stderr).toContain(
    'node host2: its kernel has no WireGuard',
  );
  await host2.sh('rm /etc/modprobe.d/none.conf');
  await change('encrypted');
  await expectConnected('sealed');
  for (const guest of three) expect(await guest.sh('ip xfrm state; ip xfrm policy')).toBe('');
  expect(await Promise.all(three.map(pids))).toEqual(before);
  await host1.ok(['service', 'rm', 'sealed', 'site']);
});

/** The processes of `web`. */
async function webPids(): Promise<readonly string[]> {
  const tasks = await running(host1, 'web');
  const all = (await Promise.all(three.map(pids))).flat();
  const found = all.filter((line) => tasks.some(({ id }) => line.includes(id)));
  expect(found).toHaveLength(3);
  return found;
}

test('a restart of daemons changes nothing, and the proxy outlives it', async () => {
  await deployed();
  await threeNodes();
  await expectShop();
  const processes = async () => [await webPids(), await host2.sh('pgrep -u 65534 -x haproxy')];
  const before = await processes();
  for (const guest of two) await guest.sh('systemctl restart tscluster');
  await allReady(three);
  await expectNginx(three, 8080);
  expect(await processes()).toEqual(before);
  await eventually(() => expectNoWarning(host1));
  await host1.ok(['service', 'rm', 'shop_web']);
});

test("a volume moves within the unit's restrictions, and needs no rule in ufw", async () => {
  await threeNodes();
  const here = 'node.hostname==host1';
  const flags = ['--init', '--constraint', here, '--mount', 'source=notes,target=/data'];
  await create(host1, 'notes', [...flags, 'busybox', 'sleep', '86400']);
  await inside(host1, 'notes.1', 'cd /data; echo kept > a; ln a b; chown 12:34 a; chmod 4750 a');
  await host1.ok(['service', 'update', '--detach', '--constraint-rm', here, 'notes']);
  await eventually(() => host1.ok(['volume', 'move', '--dry-run', 'notes', 'host2']));
  await host1.ok(['volume', 'move', 'notes', 'host2']);
  await eventually(async () => expect(await nodesOf(host1, 'notes')).toEqual(['host2']));
  expect(await inside(host1, 'notes.1', 'cat /data/b; stat -c %u:%g:%a:%h /data/b')).toBe('kept\n12:34:4750:2');
  await host1.ok(['service', 'rm', 'notes']);
  await eventually(() => host1.ok(['volume', 'rm', 'notes']));
});

test("an export freezes its task through systemd's cgroups, and another guest imports it", async () => {
  await threeNodes();
  const on = (host, volume) => [
    '--init',
    '--constraint',
    `node.hostname==${host}`,
    '--mount',
    `source=${volume},target=/data`,
  ];
  await create(host1, 'saved', [...on('host1', 'saved'), 'busybox', 'sleep', '86400']);
  // More than all buffers hold, and no room for a snapshot: the pause waits for the reader.
  const drafts = '/var/lib/tscluster/worker/volumes/.imports';
  await host1.sh(`mkdir -p ${drafts}; mount -t tmpfs -o size=1M small ${drafts}`);
  const sum = await inside(
    host1,
    'saved.1',
    'cd /data; dd if=/dev/urandom of=a bs=1M count=16; truncate -s 2G holes; chown 12:34 a; md5sum a',
  );
  const frozen = "grep -rqs --include=cgroup.events 'frozen 1' /sys/fs/cgroup";
  await host1.sh(
    `tscluster volume export saved | { timeout 50 sh -c "until ${frozen}; do sleep 1; done" && cat >/var/tmp/saved.tar; }`,
  );
  await host1.sh(`umount -l ${drafts}`);
  expect(await inside(host1, 'saved.1', 'echo thawed')).toBe('thawed');
  await host1.sh('tscluster volume import copy --node host2 -i /var/tmp/saved.tar');
  await create(host1, 'copy', [...on('host2', 'copy'), 'busybox', 'sleep', '86400']);
  expect(await inside(host1, 'copy.1', 'cd /data; md5sum a; stat -c %u:%g a')).toBe(`${sum}\n12:34`);
  await host1.ok(['service', 'rm', 'saved', 'copy']);
  for (const volume of ['saved', 'copy']) await eventually(() => host1.ok(['volume', 'rm', volume]));
});

test('a task on the third guest has its port and its way out, also after firewalld reloads', async () => {
  await threeNodes();
  expect(await host3.ok(['info'])).toContain('Data path: encrypted\n');
  await create(host1, 'late', ['--constraint', 'node.hostname==host3', '--publish', '8090:80', 'nginx']);
  await expectNginx(three, 8090);
  await expectWayOut(host1, 'late.1');
  await host3.sh('firewall-cmd --reload');
  await expectNginx(three, 8090);
  await eventually(() => expectWayOut(host1, 'late.1'));
  await host1.ok(['service', 'rm', 'late']);
});

test("the guide's stack runs", async () => {
  await threeNodes();
  // The guide shows the plan for one host and a new stack, which `one-machine.test.ts` checks.
  const omitPlan = (shown = '') => shown.replace(/^Creating[^]* unchanged\n/, '');
  await reader.follow(stepsOf('Deploy a stack').map((step) => ({ ...step, shown: omitPlan(step.shown) })));
});

test('doctor finds nothing', async () => {
  await threeNodes();
  await eventually(async () => expect(await host1.cli(['doctor'])).toMatchObject({ code: 0 }));
});

/**
 * Like a database, it stops on SIGINT and needs more than the 90 s that systemd gives. Then it asks
 * a server of this test, which so decides when the shutdown may end.
 */
const database = `
  say() { echo "$*" && echo "$*" >>/data/log; }
  trap 'say got TERM; exit' TERM
  trap 'say got INT; sleep 100; say $(wget -qO- http://${outside.name}:8099/); exit' INT
  say started
  while :; do sleep 3600 & wait; done`;

/** Reboots host2. Gives what the managers showed once its tasks of `web` ran elsewhere. */
const rebooted = once(async () => {
  await threeNodes();
  expect(await nodesOf(host1, 'web')).toContain('host2');
  await create(host1, 'db', [
    ...['--constraint', 'node.hostname==host2', '--mount', 'type=bind,source=/srv,target=/data'],
    ...['--stop-signal', 'SIGINT', '--stop-grace-period', '20m', 'busybox', 'sh', '-c', database],
  ]);
  await eventually(() => host2.sh('grep started /srv/log'));
  const shown = eventually(async () => {
    expect((await nodesOf(host1, 'web')).filter((node) => node !== 'host2')).toHaveLength(3);
    return { nodes: await nodeTable(host1), log: (await host1.cli(['service', 'logs', '--raw', 'db'])).stdout };
  });
  const settled = Promise.allSettled([shown]);
  const server = createServer((_, response) => void settled.then(() => response.end('flushed')));
  server.listen(8099, outside.address);
  await host2.shutDown('reboot');
  await settled;
  server.close();
  await host2.powerOn();
  await allReady(three);
  return { shown };
});

test('a reboot stops a task by its own signal, with its grace period, log and network', async () => {
  await rebooted();
  // A line is in this file only if it could be written to standard output.
  expect(await host2.sh('cat /srv/log')).toContain('started\ngot INT\nflushed\n');
  await eventually(async () => expect(await host1.ok(['service', 'logs', '--raw', 'db'])).toContain('flushed'));
});

test('the managers hear of a reboot, and replace tasks while the last container still stops', async () => {
  const { nodes, log } = await (await rebooted()).shown;
  expect(nodes).toContainEqual(expect.objectContaining({ hostname: 'host2', status: 'Disconnected' }));
  expect(log).toBe('started\ngot INT\n');
});

test('after a reboot the guest runs tasks and answers ports again', async () => {
  await rebooted();
  expect(await host2.sh('tscluster info; cat /sys/kernel/security/apparmor/profiles')).toMatch(
    /Data path: encrypted\n.*^wg \(enforce\)/ms,
  );
  await converged(host1, 'db');
  await expectWayOut(host1, 'db.1');
  await expectNginx(three, 8080);
  await expectNoWarning(host1);
});

test('the first guest loses its power, the others take its tasks and commands, and it rejoins', async () => {
  await threeNodes();
  expect(await nodesOf(host1, 'web')).toContain('host1');
  await host1.ok(['update', '--node-grace', '30s']);
  const steps = stepsOf('Lose a machine');
  await reader.follow(steps.slice(0, -1));
  await eventually(async () => expect(await nodesOf(host2, 'web')).toHaveLength(3));
  expect(await nodesOf(host2, 'web')).not.toContain('host1');
  await expectNginx([host2, host3], 8080);
  const all = three.map(({ name }) => `ssh://debian@${name}`).join();
  const answered = { code: 0, stdout: expect.stringContaining('because ssh://debian@host1') };
  await eventually(async () => expect(await onLaptop(`-H ${all} node ls`)).toMatchObject(answered));
  await reader.follow(steps.slice(-1));
  await allReady(three);
  await expectNginx([host1], 8080);
});
