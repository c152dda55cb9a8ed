/** What happens to the three apps when hosts fail. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { beCalm, beQuick, containers, leaderOf, nodeTable, running, taskTable } from '../../e2e/cluster.ts';
import { type Host, projectDir, until } from '../../e2e/hosts.ts';
import { urls } from '../clients.ts';
import { withoutDatabase, withoutHost } from '../messages.ts';
import { stackNames } from '../stacks.ts';
import { runApps } from '../steps.ts';

const apps = runApps({ prefix: 'apb', network: '10.204.2' }, stackNames);

/** Runs `meanwhile` once the managers have found the host down. */
async function without(host: Host, lost: 'link' | 'power', meanwhile?: () => Promise<unknown>): Promise<void> {
  const { site } = apps;
  const setGrace = (command: readonly string[]) => until('a leader', () => site.manager.ok(command));
  const status = async () => (await nodeTable(site.manager)).find(({ hostname }) => hostname === host.name)?.status;
  await setGrace(beQuick);
  apps.messages.allow(withoutHost(host), withoutDatabase);
  site.unreachable.add(host);
  await (lost === 'link' ? host.cut() : host.powerOff());
  try {
    await expect.poll(status).toContain('Down');
    await setGrace(beCalm);
    await meanwhile?.();
  } finally {
    await (lost === 'link' ? host.heal() : host.powerOn());
    await expect.poll(status).toBe('Ready');
    await until(`${host.name} knows the leader`, () => nodeTable(host));
    site.unreachable.delete(host);
  }
}

interface Watch {
  readonly isOpen: boolean;
  readonly member?: string;
  readonly value?: string;
}

/** Opens watches from the network namespace of a process, to all three members. Gives their state. */
async function watchEtcd(pid: number, address: string): Promise<() => readonly Watch[]> {
  const command = [process.execPath, join(projectDir, 'test/apps/watch.mjs'), address, '9'];
  const child = spawn('nsenter', [`--net=/proc/${pid}/ns/net`, ...command], { stdio: ['ignore', 'pipe', 'inherit'] });
  onTestFinished(() => void child.kill());
  let watches: readonly Watch[] = [];
  createInterface(child.stdout).on('line', (line) => (watches = JSON.parse(line)));
  await expect.poll(() => watches.filter(({ member }) => member !== undefined)).toHaveLength(9);
  expect(new Set(watches.map(({ member }) => member)).size).toBe(3);
  return () => watches;
}

test('a short cut leaves no watch open and deaf, by virtual IP or by published port', async () => {
  const { site } = apps;
  const near = await leaderOf(site.hosts, site.manager);
  const [far] = site.reachable.filter((host) => host !== near);
  const [task] = (await running(near, 'etcd_member')).filter(({ node }) => node === near.name);
  const [virtualIp] = (await site.exec(task.name, 'getent', 'hosts', 'member')).split(' ');
  const inside = await watchEtcd(Number((await containers(site.hosts, near)).get(task.id)), virtualIp);
  const outside = await watchEtcd(process.pid, near.address);

  await without(far, 'link', () => sleep(3_000));
  await until('a write', () => site.exec(task.name, 'etcdctl', 'put', 'watched', 'after the cut'));

  const deaf = (watches: readonly Watch[]) => watches.filter(({ isOpen, value }) => isOpen && value === undefined);
  await expect.poll(() => ({ inside: deaf(inside()), outside: deaf(outside()) })).toEqual({ inside: [], outside: [] });
  for (const watches of [inside(), outside()]) expect(watches.map(({ value }) => value)).toContain('after the cut');
  await apps.expectWhole();
});

test('a database waits for its silent host, and goes on in the same container', async () => {
  const { site } = apps;
  const [host] = await site.hostsOf('orders_db');
  const [before] = await running(site.manager, 'orders_db');
  await without(host, 'link', async () => {
    await expect.poll(() => running(site.manager, 'orders_web')).toHaveLength(2);
    await apps.clients.get('etcd')?.ledgers['keys']?.progress();
    expect(await running(site.manager, 'orders_db')).toEqual([]);
  });
  await apps.expectWhole();
  expect(await running(site.manager, 'orders_db')).toMatchObject([{ id: before.id }]);
});

test('a reboot of the host with the shared folder loses nothing', async () => {
  const [host] = await apps.site.hostsOf('blog_php');
  await without(host, 'power');
  await apps.expectWhole();
});

test('a web replica on a dead host loses its lock in the database', async () => {
  const { site } = apps;
  const [home] = await site.hostsOf('orders_db');
  await site.manager.ok(['service', 'update', '--constraint-add', `node.hostname!=${home.name}`, 'orders_web']);
  // An update ends when its last old task is told to stop. That one could still take the lock.
  await expect
    .poll(async () => (await taskTable(site.manager, 'orders_web')).filter(({ state }) => state.startsWith('Running')))
    .toHaveLength(2);
  const order = (reference: string, seconds: number, limitMs: number) => {
    const body = JSON.stringify({ reference, item: 'the last one', payment_seconds: seconds });
    return site.ask(`${urls.orders}/orders`, { method: 'POST', body, limitMs, via: home });
  };
  const query = `SELECT client_addr FROM pg_stat_activity
    WHERE state = 'idle in transaction' AND query LIKE '%the last one%'`;
  const holder = async () => (await site.exec('orders_db', 'psql', '-Atc', query)).trim();
  order('never paid', 3_600, 30_000).catch(() => {}); // its client gives up
  await expect.poll(holder).not.toBe('');
  const name = await site.exec('orders_db', 'getent', 'hosts', await holder());
  const task = (await running(site.manager, 'orders_web')).find(({ id }) => name.includes(id));
  expect(task, `the lock's holder ${name}`).toBeDefined();
  const [host] = site.reachable.filter((one) => one.name === task.node);

  const earlier = apps.messages.problems.length;
  await without(host, 'power', async () => {
    await expect.poll(holder, { interval: 3_000 }).toBe('');
    await order('paid', 0, 300_000);
    await expect
      .poll(() =>
        apps.messages.problems.slice(earlier).filter((line) => line === `critical: node ${host.name} is down`),
      )
      .toHaveLength(1);
  });
  await apps.expectWhole();
});

test('members with a quorum check find each other after a full stop', async () => {
  await apps.site.manager.ok(['stack', 'stop', 'etcd']);
  await apps.site.manager.ok(['stack', 'start', 'etcd']);
  await apps.expectWhole();
});

test('after a power cut of all hosts, the apps return by themselves', async () => {
  const { hosts } = apps.site.hosts;
  apps.messages.allow(...hosts.map(withoutHost), withoutDatabase);
  await Promise.all(hosts.map((host) => host.powerOff()));
  await Promise.all(hosts.map((host) => host.powerOn()));
  await apps.expectWhole();
});
