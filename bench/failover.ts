/**
 * `npm run bench -- failover [ROW…]`: what stalls, starvation and cuts cost on real hosts. Three
 * managers and two workers with default settings, 8 tasks on the workers, and 10 requests per
 * second to all hosts in turn. Needs root and a build.
 */
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { loadavg } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { beCalm, containers, leaderOf, page, running } from '../test/e2e/cluster.ts';
import { type Host, Hosts, until } from '../test/e2e/hosts.ts';
import {
  createOn,
  cutApart,
  type Heal,
  prepareStorms,
  setAvailability,
  stall,
  untilReady,
} from '../test/e2e/storms.ts';
import { mountSlowDisk, setFlushTime, slowDiskObstacle } from './slow-disk.ts';

const [replicas, port] = [8, 8080];
/** Requests go on for this long after a fault has ended and all nodes are ready. */
const aftermathMs = 4_000;

type Fault = (hosts: Hosts) => Heal | Promise<Heal>;

const managers = ({ hosts }: Hosts) => hosts.slice(0, 3);
const workers = ({ hosts }: Hosts) => hosts.slice(3);
const leader = async (hosts: Hosts) => [await leaderOf(hosts, hosts.host(1))];
const stallAll: Fault = ({ hosts }) => stall(hosts);
const stallLeader: Fault = async (hosts) => stall(await leader(hosts));
const cut: Fault = (hosts) => cutApart(managers(hosts), workers(hosts));

/** A fault lasts so many seconds; without a time, until all tasks run elsewhere. */
const rows: Readonly<Record<string, readonly [fault: Fault, seconds?: number]>> = {
  'no-fault': [() => async () => {}, 5],
  'stall-leader-5s': [stallLeader, 5],
  'stall-leader-20s': [stallLeader, 20],
  'stall-managers-10s': [(hosts) => stall(managers(hosts)), 10],
  'stall-all-5s': [stallAll, 5],
  'stall-all-30s': [stallAll, 30],
  'stall-all-60s': [stallAll, 60],
  'starve-leader-30s': [async (hosts) => starve(await leader(hosts)), 30],
  'starve-all-40s': [({ hosts }) => starve(hosts), 40],
  'flush-1.5s-20s': [(hosts) => slowFlushes(hosts, 1_500), 20],
  'flush-6s-20s': [(hosts) => slowFlushes(hosts, 6_000), 20],
  'stall-workers-5s': [(hosts) => stall(workers(hosts)), 5],
  'cut-10s': [cut, 10],
  'cut-drained-10s': [cutDrained, 10],
  'dead-host': [(hosts) => kill(hosts.host(5))],
};

/** Limits each daemon to 2 % of a core. `Hosts.down` removes the cgroups. */
function starve(starved: readonly Host[]): Heal {
  const isV2 = existsSync('/sys/fs/cgroup/cgroup.controllers');
  const limit = (quota: string) => {
    for (const { containerdNamespace, pid } of starved) {
      const group = `/sys/fs/cgroup/${isV2 ? '' : 'cpu/'}${containerdNamespace}-daemon`;
      mkdirSync(group, { recursive: true });
      writeFileSync(`${group}/${isV2 ? 'cpu.max' : 'cpu.cfs_quota_us'}`, quota);
      writeFileSync(`${group}/cgroup.procs`, `${pid}`);
    }
  };
  limit('2000');
  return async () => limit(isV2 ? 'max' : '-1');
}

function slowFlushes(hosts: Hosts, ms: number): Heal {
  for (const host of managers(hosts)) setFlushTime(host, ms);
  const write = hosts.host(1).cli(['config', 'create', `flush-${ms}`, '-'], 'x');
  return () => {
    for (const host of managers(hosts)) setFlushTime(host);
    return write;
  };
}

async function cutDrained(hosts: Hosts): Promise<Heal> {
  await setAvailability(hosts.host(1), 'drain', managers(hosts));
  const heal = await cut(hosts);
  return async () => {
    await heal();
    await untilReady(hosts, hosts.host(1));
    await setAvailability(hosts.host(1), 'active', managers(hosts));
  };
}

/** Its containers die with it, as far as the others can tell. */
async function kill(host: Host): Promise<Heal> {
  await host.cut();
  await host.stop('SIGKILL');
  return async () => {
    await host.heal();
    await host.start();
  };
}

/** Sends requests until the returned function is called, which gives the hosts of the lost ones. */
function sendRequests({ hosts }: Hosts): () => Promise<{ sent: number; lost: readonly string[] }> {
  const answers: Promise<string[]>[] = [];
  let turn = 0;
  const timer = setInterval(() => {
    const host = hosts[turn++ % hosts.length];
    if (host?.alive === true)
      answers.push(page(host.address, port).then((body) => (body === undefined ? [host.name] : [])));
  }, 100);
  return async () => {
    clearInterval(timer);
    return { sent: answers.length, lost: (await Promise.all(answers)).flat() };
  };
}

/** Puts all tasks on the workers, unless they are there already. */
async function reset(hosts: Hosts): Promise<void> {
  const first = hosts.host(1);
  const tasks = await running(first, 'web').catch(() => []);
  const isEven = workers(hosts).every(({ name }) => tasks.filter(({ node }) => node === name).length === replicas / 2);
  if (isEven) return;
  await first.ok(beCalm);
  await first.cli(['service', 'rm', 'web']);
  for (const host of hosts.hosts)
    await until('no container is left', async () => (await containers(hosts, host)).size === 0 || undefined);
  await createOn(hosts, { name: 'web', replicas, port, on: workers(hosts) });
  for (const { address } of hosts.hosts) await until(`${address} answers`, () => page(address, port));
  await first.ok(['update', '--node-grace', '0s']);
}

async function measure(hosts: Hosts, [fault, seconds]: readonly [Fault, number?]): Promise<readonly string[]> {
  const first = hosts.host(1);
  const before = new Set((await running(first, 'web')).map(({ id }) => id));
  const moved = async () => (await running(first, 'web')).filter(({ id }) => !before.has(id)).length;
  const since = (Date.now() / 1000).toFixed(3);
  const stopRequests = sendRequests(hosts);
  const start = performance.now();
  const heal = await fault(hosts);
  if (seconds !== undefined) await pause(seconds * 1000);
  else await until('its tasks run elsewhere', async () => (await moved()) >= replicas / 2 || undefined);
  const replaced = seconds === undefined ? `${((performance.now() - start) / 1000).toFixed(1)} s` : '';
  await heal();
  await untilReady(hosts, first);
  await pause(aftermathMs);
  const { sent, lost } = await stopRequests();
  await until('all tasks run', async () => (await running(first, 'web')).length === replicas || undefined);
  const events = await first.ok(['events', '--since', since, '--until', '0s', '--filter', 'type=node']);
  const down = [...events.matchAll(/name=(\w+).*state\.new=down/g)].map(([, name]) => name);
  const atWorkers = lost.filter((name) => workers(hosts).some((host) => host.name === name)).length;
  const requests = `${lost.length} of ${sent}${lost.length > 0 ? `, ${atWorkers} at workers` : ''}`;
  return [down.join(' ') || 'none', `${await moved()}`, requests, replaced, `${loadavg()[0]?.toFixed(1)}`];
}

const asked = process.argv.slice(2);
const unknown = asked.find((name) => !Object.hasOwn(rows, name));
if (unknown !== undefined) {
  console.error(`there is no row "${unknown}": choose from ${Object.keys(rows).join(', ')}`);
  process.exit(2);
}
const chosen = Object.entries(rows).filter(([name]) => asked.length === 0 || asked.includes(name));
const needsDisks = (name: string) => name.startsWith('flush');
const obstacle = slowDiskObstacle();

const hosts = await Hosts.up({ prefix: 'tsbfo', network: '10.96.32', count: 5 });
try {
  if (obstacle === undefined && chosen.some(([name]) => needsDisks(name)))
    for (const host of managers(hosts)) await mountSlowDisk(host);
  await prepareStorms(hosts);
  console.log('| fault | nodes down | containers moved | requests lost | replaced after | load average |');
  console.log('|---|---|---|---|---|---|');
  for (const [name, row] of chosen) {
    await reset(hosts);
    const cells = needsDisks(name) && obstacle !== undefined ? [`skipped: ${obstacle}`] : await measure(hosts, row);
    console.log(`| ${[name, ...cells].join(' | ')} |`);
  }
} finally {
  await hosts.down();
}
