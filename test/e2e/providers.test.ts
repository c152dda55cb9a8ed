/**
 * The settings that rented hosts come with. Both hosts have all of them before `init` and `join`.
 * Each row then applies its own again, as an upgrade of packages does.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:http';
import packet from 'dns-packet';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { DoctorReport } from '../../src/model/messages/doctor.ts';
import { beCalm, formCluster, page } from './cluster.ts';
import { type Host, Hosts } from './hosts.ts';
import { serveLocalImages, serveWhoami } from './images.ts';
import { askRoute } from './route-load.ts';

const network = '10.171.8';
const outside = `${network}.254`;
/** Two servers outside. The administrator keeps containers from the second. */
const [openPort, closedPort] = [8000, 8001];
const servers = [openPort, closedPort].map((port) => ({
  port,
  server: createServer((_, reply) => reply.end('world')),
}));
const resolver = createSocket('udp4', (message, from) => {
  const { id, questions = [] } = packet.decode(message);
  const answers = questions.flatMap(({ name, type }) => (type === 'A' ? [{ name, type, data: outside }] : []));
  const flags = packet.RECURSION_AVAILABLE;
  resolver.send(packet.encode({ type: 'response', id, flags, questions, answers }), from.port, from.address);
});

let hosts: Hosts;
let [manager, worker]: Host[] = [];

const oracleRules = [
  '-F',
  '-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT',
  '-A INPUT -p icmp -j ACCEPT',
  '-A INPUT -i lo -j ACCEPT',
  '-A INPUT -p udp --sport 123 -j ACCEPT',
  // SSH, and the four ports of docs/firewalls.md.
  ...[22, 80, 443, 2377].map((port) => `-A INPUT -p tcp -m state --state NEW --dport ${port} -j ACCEPT`),
  '-A INPUT -p udp -m state --state NEW --dport 2377 -j ACCEPT',
  `-A FORWARD -p tcp --dport ${closedPort} -j REJECT`,
  ...['INPUT', 'FORWARD'].map((chain) => `-A ${chain} -j REJECT --reject-with icmp-host-prohibited`),
];

const rows = [
  {
    name: "Google's forwarding",
    setting: 'sysctl -w net.ipv4.ip_forward=0 net.ipv4.conf.all.rp_filter=1',
  },
  {
    name: "Ubuntu's rp_filter",
    setting: 'sysctl -w net.ipv4.conf.all.rp_filter=2 net.ipv4.conf.default.rp_filter=2',
    async also() {
      const [own, other] = await Promise.all(['far', 'beside'].map(gatewayAddressOf));
      const counters = [other, own].map((from) => `ip saddr ${from} icmp type echo-request counter;`).join(' ');
      await sh(worker, `nft 'table ip seen { chain early { type filter hook input priority -5; ${counters} }; }'`);
      const pings = [other, own].map((from) => `ping -c3 -i0.1 -W1 -I ${from} ${worker.address}`).join('; ');
      const said = await inside('far', `ip addr add ${other}/32 dev lo; ${pings}; ip addr del ${other}/32 dev lo`);
      expect(said.match(/3 packets transmitted/g)).toHaveLength(2);
      expect(await countPackets(worker, 'seen')).toEqual([0, 3]);
    },
  },
  {
    name: "Oracle's REJECT rules",
    setting: oracleRules.map((rule) => `iptables -w ${rule}`).join('\n'),
    async also() {
      expect(await sh(worker, `curl -s ${outside}:${closedPort}`)).toBe('world');
      expect(await inside('far', `wget -qO- ${outside}:${closedPort}`)).toContain('refused');
      // The host's own ports stay closed to containers and to other hosts.
      expect(await inside('far', `wget -qO- ${worker.address}:7000`)).toContain('No route to host');
      expect((await manager.run('busybox', ['nc', worker.address, '7000'])).stderr).toContain('No route to host');
    },
  },
  {
    name: 'a silent first resolver',
    setting: `nft 'table ip mute; flush table ip mute; table ip mute { chain early {
      type filter hook input priority -5; udp dport 53 counter drop; }; }'`,
    async also() {
      expect((await countPackets(manager, 'mute'))[0]).toBeGreaterThan(0);
    },
  },
];

async function sh(host: Host, script: string): Promise<string> {
  const { code, stdout, stderr } = await host.run('sh', ['-ec', script]);
  expect(code, stderr).toBe(0);
  return stdout;
}

async function inside(service: string, script: string): Promise<string> {
  const { stdout, stderr } = await manager.cli(['exec', service, 'sh', '-c', script]);
  return stdout + stderr;
}

async function gatewayAddressOf(service: string): Promise<string | undefined> {
  return /inet ([\d.]+)/.exec(await inside(service, 'ip addr show $(ip route | grep default | cut -d" " -f5)'))?.[1];
}

async function countPackets(host: Host, table: string): Promise<readonly number[]> {
  return [...(await sh(host, `nft list table ip ${table}`)).matchAll(/packets (\d+)/g)].map(([, all]) => Number(all));
}

function create(name: string, host: Host, flags: string): Promise<string> {
  const dns = `--dns ${manager.address} --dns ${outside} --dns-option timeout:1 --dns-option attempts:2`;
  const where = `--constraint node.hostname==${host.name}`;
  return manager.ok(`service create --name ${name} --hostname ${name} ${where} ${dns} ${flags} whoami`.split(' '));
}

/** The disk of the machine that runs the tests is not theirs to judge. */
async function doctor(): Promise<readonly string[]> {
  const { findings } = JSON.parse((await manager.cli(['doctor', '--format', 'json'])).stdout) as DoctorReport;
  return findings.filter(({ check }) => !['disk', 'sync'].includes(check)).map(({ problem }) => problem);
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tspv', network, count: 2 });
  [manager, worker] = hosts.hosts;
  await once(resolver.bind(53, outside), 'listening');
  for (const { port, server } of servers) await once(server.listen(port, outside), 'listening');
  await serveLocalImages(hosts);
  await serveWhoami(hosts);
  for (const host of hosts.hosts) for (const { setting } of rows) await sh(host, setting);
  await formCluster(hosts, 1, 2, ['--data-path', 'encrypted']);
  await manager.ok(beCalm);
  await manager.ok(['network', 'create', '--subnet', '10.172.0.0/24', 'app']);
  await Promise.all([
    create('near', manager, '--network app'),
    create('far', worker, '--network app --publish 8080:80 --cap-add NET_ADMIN'),
    create('beside', worker, '--route site.test:80,tls=internal'),
  ]);
});

afterAll(async () => {
  resolver.close();
  for (const { server } of servers) server.close();
  await hosts?.down();
});

test.each(rows)('with $name, ports, routes, names, overlays and the way out work', async ({ setting, also }) => {
  for (const host of hosts.hosts) await sh(host, setting);
  for (const { address } of hosts.hosts) await expect.poll(() => page(address, 8080)).toContain(`far ${outside}`);
  await expect.poll(() => askRoute(manager.address, 'site.test')).toMatch(/^200 beside /);
  await expect.poll(() => inside('near', 'wget -qO- far')).toMatch(/^far 10\.172\./);
  await expect.poll(() => inside('far', `wget -qO- world.test:${openPort}`)).toBe('world');
  await also?.();
  await expect.poll(doctor).toEqual([]);
});

test("a manager's doctor shows a worker's overlap, whether its route or the network came first", async () => {
  const overlap = (name: string) => [expect.stringMatching(`^node n2: network ${name}: subnet .* overlaps`)];
  await sh(worker, `ip route add 10.172.0.0/16 via ${manager.address}`);
  await expect.poll(doctor).toEqual(overlap('app'));
  await sh(worker, 'ip route delete 10.172.0.0/16; ip address add 10.173.0.2/24 dev eth0');
  await manager.ok(['network', 'create', '--subnet', '10.173.0.0/24', 'late']);
  await create('late', worker, '--network late');
  await expect.poll(doctor).toEqual(overlap('late'));
});
