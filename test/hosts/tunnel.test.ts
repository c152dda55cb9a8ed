/**
 * Two managers with the kernel's WireGuard, one under ufw and one under firewalld. `install` upgrades
 * them from the last release, one after the other and under load. Then they show what the tunnel
 * carries, and what it outlasts.
 */
import { existsSync } from 'node:fs';
import { Agent } from 'node:https';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { version } from '../../src/lib/installation.ts';
import { capture, type Seen } from '../e2e/capture.ts';
import { nodeTable, running } from '../e2e/cluster.ts';
import { lastRelease } from '../e2e/previous-version.ts';
import { askRoute, underLoad } from '../e2e/route-load.ts';
import { bePatient, create, expectNoWarning, inside, install, pids } from './checks.ts';
import { oldDebs } from './files.ts';
import { eventually, Guest } from './guest.ts';
import { setUp } from './guide.ts';
import { wire } from './lab.ts';

describe.skipIf(!existsSync(oldDebs[lastRelease]))('after an upgrade of an encrypted cluster', () => {
  const guests = [new Guest(5), new Guest(6)];
  const [near, far] = guests;
  const addresses = guests.map(({ address }) => address);
  const onAll = (script: string) => Promise.all(guests.map((guest) => guest.sh(script)));
  const preferences = () => onAll('ip rule | cut -d: -f1 | xargs');
  const marker = 'from-afar';
  let before: readonly (readonly string[])[];
  let load: Awaited<ReturnType<typeof underLoad>>;
  let seen: Seen;

  beforeAll(async () => {
    await Promise.all([setUp(near, 'ufw', lastRelease), setUp(far, 'firewalld', lastRelease)]);
    await near.ok(['init', '--advertise-addr', near.address, '--data-path', 'encrypted']);
    await near.ok(bePatient);
    await far.ok(['join', '--token', (await near.ok(['join-token', '-q', 'manager'])).trim(), near.address]);
    await near.ok(['network', 'create', 'shared']);
    const on = ({ name }: Guest) => ['--constraint', `node.hostname==${name}`, '--network', 'shared'];
    await create(near, 'site', [...on(far), '--hostname', marker, '--route', 'site.test:80,tls=internal', 'whoami']);
    await create(near, 'idle', [...on(near), 'busybox', 'sleep', '86400']);
    for (const address of addresses)
      await eventually(async () => expect(await askRoute(address, 'site.test')).toMatch(`200 ${marker}`));
    before = await Promise.all(guests.map(pids));
    seen = await capture(wire, [marker], async () => {
      load = await underLoad(addresses, 'site.test', () => install(guests), 20);
    });
  });
  afterAll(() => Promise.all(guests.map((one) => one.destroy())));

  test('no request was lost, and no packet was in clear', async ({ annotate }) => {
    await annotate(`${load.sent} requests`);
    expect(load.lost).toEqual([]);
    expect(load.sent).toBeGreaterThan(100);
    expect(seen).toEqual({ kinds: ['tcp/2377', 'udp/2377'], markers: [] });
  });

  test('the same processes run, with the same routing rules and no warning', async () => {
    expect(await near.ok(['node', 'ls', '--format', '{{.EngineVersion}}'])).toBe(`${version}\n`.repeat(2));
    expect(await Promise.all(guests.map(pids))).toEqual(before);
    expect(await preferences()).toEqual(Array(2).fill('0 83 84 86 87 88 89 32766 32767\n'));
    await eventually(() => expectNoWarning(near));
  });

  test('POSTs do not fill the smallest conntrack table, so no packet is dropped for it', async ({ annotate }) => {
    // Guests are slow. With these timeouts every entry stays, unless our rules shorten its life.
    const settings = ['max=8192', 'udp_timeout=3600', 'tcp_timeout_close=3600'];
    await onAll(`sysctl ${settings.map((setting) => `net.netfilter.nf_conntrack_${setting}`).join(' ')}`);
    const agent = new Agent({ keepAlive: true });
    const answers: string[] = [];
    const lane = async () => {
      while (answers.length < 9_000) answers.push(await askRoute(near.address, 'site.test', agent));
    };
    await Promise.all(Array.from({ length: 4 }, lane)).finally(() => agent.destroy());
    await annotate(`entries: ${(await onAll('conntrack -C')).map(Number).join(' and ')}`);
    expect(answers.filter((answer) => !answer.startsWith('200 '))).toEqual([]);
    // Two first packets of one connection may clash, which also counts as a drop.
    for (const counters of await onAll('conntrack -S'))
      expect(counters).toMatch(/ insert_failed=(\d+) drop=\1 early_drop=0 /);
    for (const entries of await onAll('conntrack -L -p udp')) expect(entries).not.toContain('dport=4789');
    expect((await nodeTable(near)).map(({ status }) => status)).toEqual(['Ready', 'Ready']);
  });

  /** What runs a program in the network namespace of the service's task. */
  async function enter(guest: Guest, service: string): Promise<string> {
    const [{ id }] = await running(near, service);
    return `nsenter --net --target ${(await pids(guest)).find((line) => line.includes(id))?.split(' ')[1]}`;
  }

  test('a stream between containers passes the tunnel', async () => {
    const [from, to] = [await enter(near, 'idle'), await enter(far, 'site')];
    const address = await inside(near, 'idle.1', "nslookup -type=a tasks.site | awk '/^Address: /{print $2}'");
    await far.sh(`${to} iperf3 --server --one-off --daemon`);
    const json = await eventually(() => near.sh(`${from} iperf3 --client ${address} --bytes 20M --json`));
    // The sender's buffers may still hold the rest when the stream ends.
    expect(JSON.parse(json).end.sum_received.bytes).toBeGreaterThan(10e6);
  });

  test("the tunnel is back after firewalld reloads, and after a reboot under Ubuntu's profile for wg", async () => {
    const answers = async () => expect(await askRoute(near.address, 'site.test')).toMatch(`200 ${marker}`);
    await far.sh('firewall-cmd --reload');
    await eventually(answers);
    await near.confineWg();
    await near.shutDown('reboot');
    await near.powerOn();
    await eventually(answers);
    expect(await near.sh('dmesg')).not.toMatch(/"DENIED".* profile="wg"/);
    const { stderr } = await near.run('touch /dev/shm/empty; wg addconf "$(wg show interfaces)" /dev/shm/empty');
    expect(stderr).toContain('fopen: Permission denied');
  });
});
