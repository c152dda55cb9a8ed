/**
 * What the encrypted data path costs: one TCP stream and pings between two containers, beside a
 * WireGuard tunnel of its own between their hosts, and beside the plain data path.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { beCalm, containers, formCluster, running } from '../../test/e2e/cluster.ts';
import { type Host, Hosts, must, until } from '../../test/e2e/hosts.ts';
import { serveLocalImages } from '../../test/e2e/images.ts';
import { median } from '../swarm/report.ts';
import type { Result } from './result.ts';

const rounds = 5;
const streamS = 5;

/** `netns` is the argument for `nsenter`. */
interface End {
  readonly netns: string;
  readonly address: string;
}

interface Sample {
  readonly megabits: number;
  readonly roundTripMs: number;
}

export async function measureTunnel(say: (result: Result) => void): Promise<void> {
  const hosts = await Hosts.up({ prefix: 'phw', network: '10.92.1', count: 2 });
  try {
    await serveLocalImages(hosts);
    await formCluster(hosts, 1);
    const [one, two] = [hosts.host(1), hosts.host(2)];
    await one.ok(beCalm);
    await one.ok(['network', 'create', 'shop']);
    const [from, to] = [await container(hosts, one), await container(hosts, two)];
    const [near, far, kind] = await tunnelBetween(one, two);
    const samples = { alone: [] as Sample[], encrypted: [] as Sample[], plain: [] as Sample[] };
    for (let round = 0; round < rounds; round++) {
      await one.ok(['update', '--data-path', 'encrypted']);
      samples.alone.push(await measure(near, far));
      samples.encrypted.push(await measure(from, to));
      await one.ok(['update', '--data-path', 'plain']);
      samples.plain.push(await measure(from, to));
    }
    report(samples, kind).forEach(say);
  } finally {
    // `wireguard-go` ends with its device.
    for (const host of hosts.hosts) await host.run('ip', ['link', 'delete', linkOf(host)]);
    await hosts.down();
  }
}

function report(samples: Readonly<Record<'alone' | 'encrypted' | 'plain', readonly Sample[]>>, kind: string): Result[] {
  const names = { alone: `${kind} alone`, encrypted: 'encrypted data path', plain: 'plain data path' };
  const figures = [
    { what: 'one TCP stream', key: 'megabits', unit: 'Mbit/s' },
    { what: 'round trip', key: 'roundTripMs', unit: 'ms' },
  ] as const;
  return figures.flatMap(({ what, key, unit }) =>
    (['alone', 'encrypted', 'plain'] as const).map((way): Result => {
      const values = samples[way].map((sample) => sample[key]);
      const ratio = median(values.map((value, round) => value / (samples.alone[round]?.[key] ?? value))) ?? 0;
      return {
        case: `${what}, ${names[way]}`,
        value: median(values) ?? 0,
        unit,
        note: [Math.min(...values), Math.max(...values)].map((value) => Number(value.toPrecision(3))).join(' to '),
        ...(way === 'encrypted' && { ratio }),
        ...(way === 'encrypted' && key === 'megabits' && { goal: 0.9 }),
      };
    }),
  );
}

async function container(hosts: Hosts, host: Host): Promise<End> {
  const manager = hosts.host(1);
  const flags = ['--name', host.name, '--network', 'shop', '--constraint', `node.hostname==${host.name}`];
  await manager.ok(['service', 'create', '-d', ...flags, 'busybox', 'sleep', '86400']);
  const { id } = await until('the task runs', async () => (await running(manager, host.name))[0]);
  const [, address = ''] = /inet ([\d.]+)/.exec(await manager.ok(['exec', id, 'ip', 'address', 'show', 'eth0'])) ?? [];
  return { netns: `/proc/${(await containers(hosts, host)).get(id)}/ns/net`, address };
}

function linkOf({ namespace }: Host): string {
  return `${namespace}wg`;
}

/** Of the same kind as the daemon's, and with the same MTU. */
async function tunnelBetween(one: Host, two: Host): Promise<readonly [End, End, kind: string]> {
  const endOf = (host: Host): End => ({ netns: `/run/netns/${host.namespace}`, address: `192.168.92.${host.index}` });
  const secrets = [await must('wg', ['genkey']), await must('wg', ['genkey'])];
  let kind = '';
  for (const [host, other] of [
    [one, two],
    [two, one],
  ] as const) {
    const link = linkOf(host);
    const key = (await must('wg', ['pubkey'], secrets[other.index - 1])).trim();
    const script = `if ip link add ${link} type wireguard; then echo WireGuard; else wireguard-go ${link} >&2; echo wireguard-go; fi
      wg set ${link} listen-port 51820 private-key <(cat) peer ${key} endpoint ${other.address}:51820 allowed-ips ${endOf(other).address}
      ip address add ${endOf(host).address}/24 dev ${link}
      ip link set ${link} mtu 1440 up`;
    kind = await must('nsenter', [`--net=${endOf(host).netns}`, 'bash', '-ec', script], secrets[host.index - 1]);
  }
  return [endOf(one), endOf(two), kind.trim()];
}

async function measure(from: End, to: End): Promise<Sample> {
  const run = (...command: readonly string[]) => must('nsenter', [`--net=${from.netns}`, ...command]);
  await until('an answer', () => run('busybox', 'ping', '-c', '1', '-W', '1', to.address));
  const pings = await run('busybox', 'ping', '-c', '200', '-i', '0.01', to.address);
  const roundTripMs = median([...pings.matchAll(/time=([\d.]+)/g)].map(([, ms]) => Number(ms))) ?? 0;
  const server = spawn('nsenter', [`--net=${to.netns}`, 'iperf3', '--server', '--one-off', '--forceflush']);
  try {
    await once(server.stdout, 'data');
    const json = await run('iperf3', '--client', to.address, '--time', `${streamS}`, '--omit', '1', '--json');
    const { end } = JSON.parse(json) as { end: { sum_received: { bits_per_second: number } } };
    return { megabits: end.sum_received.bits_per_second / 1e6, roundTripMs };
  } finally {
    server.kill();
  }
}
