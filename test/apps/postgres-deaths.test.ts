/** Any one host may die: the site, its database and the laptop's commands go on, and nobody acts. */
import { expect, test } from 'vitest';
import { beCalm, beQuick, leaderOf, nodeTable, running } from '../e2e/cluster.ts';
import { type Host, until } from '../e2e/hosts.ts';
import { isAll } from '../support/tier.ts';
import { PostgresSite, taskOf } from './postgres-site.ts';

const postgres = PostgresSite.run({ prefix: 'apg', network: '10.204.17' });
const haveDied = new Set<Host>();

/** Such as `pg-2`. */
async function findMember(service: 'pg' | 'etcd', host: Host): Promise<string> {
  const tasks = await running(postgres.site.manager, `postgres_${service}`);
  return `${service}-${tasks.find(({ node }) => node === host.name).name.at(-1)}`;
}

async function makePrimary(host: Host): Promise<void> {
  const candidate = await findMember('pg', host);
  await until(`${candidate} is the primary`, async () => {
    const [{ name: leader }] = await postgres.members();
    if (leader === candidate) return true;
    const body = JSON.stringify({ leader, candidate });
    await postgres.site.exec(taskOf(leader), 'curl', '-fsS', '-d', body, 'http://127.0.0.1:8008/switchover');
    return undefined;
  });
}

/** That makes its death the slowest, because a new leader of etcd renews the dead primary's lease. */
async function letLeadEtcd(host: Host): Promise<void> {
  const task = taskOf(await findMember('etcd', host));
  const move = 'etcdctl --endpoints etcd-1:2379,etcd-2:2379,etcd-3:2379 move-leader';
  const script = `${move} $(etcdctl endpoint status | cut -d, -f2)`;
  await until('etcd changes its leader', () => postgres.site.exec(task, 'sh', '-c', script));
}

/** Cuts the power. Once the cluster has noticed that, it gets its long grace back. */
async function kill(host: Host): Promise<void> {
  const { site } = postgres;
  await postgres.powerOff(host);
  const status = async () => (await nodeTable(site.manager)).find(({ hostname }) => hostname === host.name).status;
  await expect.poll(status).toContain('Down');
  await until('a leader', () => site.manager.ok(beCalm));
}

async function prepareDeath(): Promise<void> {
  await postgres.expectRows();
  await postgres.site.manager.ok(beQuick);
  postgres.beginMeasuring();
}

async function expectToSurvive(host: Host, what: string): Promise<void> {
  const { site } = postgres;
  const hasProxy = (await site.hostsOf('postgres_primary')).includes(host);
  await prepareDeath();
  await postgres.workers.holdLock(host);
  await kill(host);
  haveDied.add(host);
  await postgres.expectRows();
  postgres.reportPause(`the death of ${what}${hasProxy ? ' and a proxy' : ''}`);
  const survivor = taskOf(await findMember('pg', site.manager));
  const sessions = `SELECT state FROM pg_stat_activity WHERE application_name = '${host.name}'`;
  await expect.poll(() => site.exec(survivor, 'psql', '-h', 'primary', '-Atc', sessions)).toBe('');

  const release = `without-${host.name}`;
  await postgres.deployApp(release);
  await expect.poll(async () => (await postgres.read()).release).toBe(release);
  if (!isAll) return;
  postgres.beginMeasuring();
  await postgres.powerOn(host);
  await postgres.expectWhole();
  postgres.reportPause('its return', postgres.listOthers(host));
}

test('no row is lost with the host that is leader, primary and first address', async () => {
  const { site } = postgres;
  const host = await until('one host has all roles', async () => {
    const leader = await leaderOf(site.hosts, site.manager);
    await Promise.all([makePrimary(leader), postgres.putFirst(leader)]);
    await letLeadEtcd(leader);
    return (await leaderOf(site.hosts, site.manager)) === leader ? leader : undefined;
  });
  await expectToSurvive(host, 'the host with all roles');
});

if (isAll) {
  test.each(['a replica', 'the primary'])('nor with the next host, which has %s', async (role) => {
    const primary = await postgres.findHost((await postgres.members())[0].name);
    const left = postgres.site.reachable.filter((one) => !haveDied.has(one));
    const host = left.find((one) => one !== primary) ?? primary;
    await Promise.all([role === 'the primary' && makePrimary(host), postgres.putFirst(host)]);
    await expectToSurvive(host, role);
  });

  test.each([1, 2, 3])('nor with a drain of host %i while it has the primary', async (index) => {
    const { site } = postgres;
    const host = site.hosts.host(index);
    await makePrimary(host);
    await postgres.expectRows();
    postgres.beginMeasuring();
    await site.manager.ok(['node', 'update', '--availability', 'drain', host.name]);
    const states = () => site.manager.ok(['node', 'ps', '--format', '{{.Name}} {{.CurrentState}}', host.name]);
    await expect.poll(states).not.toContain(' Running');
    await postgres.expectRows(postgres.listOthers(host));
    await site.manager.ok(['node', 'update', '--availability', 'active', host.name]);
    await postgres.expectWhole();
    postgres.reportPause('a drain', postgres.listOthers(host));
  });

  // Its own workers still reach it, and must neither hang nor read what is outdated.
  test("nor while the primary's host is cut off", async () => {
    const { site } = postgres;
    const host = await postgres.findHost('pg-1');
    await makePrimary(host);
    await prepareDeath();
    site.unreachable.add(host);
    await host.cut();
    await postgres.expectRows();
    postgres.reportPause('a cut');
    await until('a leader', () => site.manager.ok(beCalm));
    await host.heal();
    site.unreachable.delete(host);
    // The list comes from pg-1, which shows the roles from before the cut until it has caught up.
    await expect.poll(async () => (await postgres.members())[0].name).not.toBe('pg-1');
    await postgres.expectWhole();
  });

  test('commits do not wait for a stalled replica, and the other one follows the primary', async () => {
    const members = await postgres.members();
    const host = await postgres.findHost(members[0].name);
    const [primary, stalled, other] = members.map(({ name }) => taskOf(name));
    const receiver = await postgres.query(stalled, 'SELECT pid FROM pg_stat_wal_receiver');
    const signal = (name: string) => postgres.site.exec(stalled, 'sh', '-c', `kill -${name} ${receiver}`);
    expect(await postgres.query(primary, 'SHOW synchronous_standby_names')).toMatch(/^ANY 1 \(.+,.+\)$/);
    await signal('STOP');
    await postgres.query(primary, "SELECT pg_logical_emit_message(true, '', repeat('x', 20000000))");
    await prepareDeath();
    await kill(host);
    await until('the replica goes on', () => signal('CONT'));
    await postgres.expectRows();
    postgres.reportPause('a stalled replica, and then the death of the primary');
    expect(await postgres.query(other, 'SELECT pg_is_in_recovery()')).toBe('f');
    await postgres.powerOn(host);
    await postgres.expectWhole();
  });

  test('a replica dies and then the primary, and the return of that outdated replica loses no row', async () => {
    const members = await postgres.members();
    const [primary, replica] = await Promise.all(members.map(({ name }) => postgres.findHost(name)));
    await prepareDeath();
    await kill(replica);
    await postgres.expectRows();
    await postgres.site.manager.ok(beQuick);
    await postgres.powerOff(primary);
    await postgres.powerOn(replica);
    await postgres.expectRows();
    await until('a leader', () => postgres.site.manager.ok(beCalm));
    await postgres.powerOn(primary);
    await postgres.expectWhole();
  });
}
