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

/** Only the synchronous replica can become primary. When it restarts, the other one takes its role. */
async function giveRole(host: Host, role: 'leader' | 'sync_standby'): Promise<void> {
  const wanted = await findMember('pg', host);
  const post = (member: string, path: string, body: object) =>
    postgres.site.exec(taskOf(member), 'curl', '-fsS', '-d', JSON.stringify(body), `http://127.0.0.1:8008/${path}`);
  await until(`${wanted} is ${role}`, async () => {
    const members = await postgres.members();
    const [primary, synchronous, other] = members.map(({ name }) => name);
    if (members.some((member) => member.name === wanted && member.role === role)) return true;
    if (wanted === other) await post(synchronous, 'restart', {});
    else await post(primary, 'switchover', { leader: primary, candidate: synchronous });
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

async function expectToSurvive(host: Host, what: string): Promise<void> {
  const { site, ledger } = postgres;
  await ledger.progress();
  ledger.takeLongestGapMs();
  await site.manager.ok(beQuick);
  await postgres.powerOff(host);
  haveDied.add(host);
  const status = async () => (await nodeTable(site.manager)).find(({ hostname }) => hostname === host.name).status;
  await expect.poll(status).toContain('Down');
  await until('a leader', () => site.manager.ok(beCalm));

  const release = `without-${host.name}`;
  await postgres.deployApp(release);
  await postgres.expectRows();
  await expect.poll(async () => (await postgres.read()).release).toBe(release);
  postgres.reportPause(`the death of ${what}`);
  if (!isAll) return;
  await postgres.powerOn(host);
  await postgres.expectWhole();
  postgres.reportPause('its return');
}

test('no row is lost with the host that is leader, primary and first address', async () => {
  const { site } = postgres;
  const host = await until('one host has all roles', async () => {
    const leader = await leaderOf(site.hosts, site.manager);
    await Promise.all([giveRole(leader, 'leader'), postgres.putFirst(leader)]);
    await letLeadEtcd(leader);
    return (await leaderOf(site.hosts, site.manager)) === leader ? leader : undefined;
  });
  await expectToSurvive(host, 'the host with all roles');
});

if (isAll)
  test.each(['sync_standby', 'leader'] as const)("nor with the next host, which has Patroni's %s", async (role) => {
    const host = postgres.site.reachable.find((one) => !haveDied.has(one));
    await Promise.all([giveRole(host, role), postgres.putFirst(host)]);
    await expectToSurvive(host, `Patroni's ${role}`);
  });

// Under load, either replica may be ahead. The other one must then be rewound before any commit returns.
if (isAll)
  test('nor with a primary whose synchronous replica is far behind the other one', async () => {
    const members = await postgres.members();
    const host = await postgres.findHost(members[0].name);
    const [primary, synchronous, other] = members.map(({ name }) => taskOf(name));
    const receiver = await postgres.query(synchronous, 'SELECT pid FROM pg_stat_wal_receiver');
    const signal = (name: string) => postgres.site.exec(synchronous, 'sh', '-c', `kill -${name} ${receiver}`);
    await postgres.site.manager.ok(beQuick);
    await signal('STOP');
    const end = await postgres.query(primary, "SELECT pg_logical_emit_message(false, '', repeat('x', 20000000), true)");
    await expect.poll(() => postgres.query(other, `SELECT pg_last_wal_replay_lsn() >= '${end}'`)).toBe('t');
    await postgres.powerOff(host);
    await until('the replica goes on', () => signal('CONT'));
    await postgres.expectRows();
    postgres.reportPause('a stalled replica, and then the death of the primary');
    await postgres.powerOn(host);
    await postgres.expectWhole();
  });
