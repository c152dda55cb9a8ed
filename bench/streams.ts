/**
 * `npm run bench -- streams`: rate and memory of `exec`, and what eight streams at full speed do to
 * the session that carries a worker's heartbeats. Needs root. Exit code 1: a round trip on the
 * session took a heartbeat period, or a node went down.
 */
import { readFileSync } from 'node:fs';
import { loadavg } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { DaemonTransport } from '../src/client/transport.ts';
import { formCluster } from '../test/e2e/cluster.ts';
import { type Host, Hosts } from '../test/e2e/hosts.ts';
import { serveLocalImages } from '../test/e2e/images.ts';
import { median } from './swarm/report.ts';

const mib = 1024 * 1024;
const heartbeatMs = 1_000;
const floodMs = 15_000;

/** Returns the MiB that the command wrote, until its end or for `limitMs`. */
async function drain(api: DaemonTransport, Cmd: readonly string[], limitMs: number): Promise<number> {
  const { Id } = await api.json<{ Id: string }>('POST', '/containers/web.1/exec', {
    body: { Cmd, AttachStdout: true },
  });
  const end = performance.now() + limitMs;
  let bytes = 0;
  for await (const chunk of await api.hijack(`/exec/${Id}/start`, {})) {
    bytes += (chunk as Buffer).length;
    if (performance.now() > end) break;
  }
  return bytes / mib;
}

/** The leader asks each node for its volumes on the session, in line with the heartbeats. */
async function roundTrips(api: DaemonTransport, spanMs: number): Promise<number[]> {
  const times: number[] = [];
  for (const end = performance.now() + spanMs; performance.now() < end; await pause(100)) {
    const start = performance.now();
    await api.json('GET', '/volumes');
    times.push(Math.round(performance.now() - start));
  }
  console.log(`  round trip on the session: median ${median(times)} ms, longest ${Math.max(...times)} ms`);
  return times;
}

function peakMb({ pid }: Host): number {
  return Math.round((Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 1024) / 1e6);
}

const hosts = await Hosts.up({ prefix: 'bst', network: '10.76.9', count: 2 });
const [manager, worker] = [hosts.host(1), hosts.host(2)];
const api = new DaemonTransport({ kind: 'unix', path: manager.socket });
const printMemory = () => console.log(`  peak memory: manager ${peakMb(manager)} MB, worker ${peakMb(worker)} MB`);
try {
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await manager.ok(['service', 'create', '--name', 'web', '--constraint', 'node.role==worker', 'nginx']);
  console.log(`at rest (load of this machine: ${loadavg()[0]})`);
  await roundTrips(api, 3_000);
  printMemory();

  const start = Date.now();
  const carried = await drain(api, ['dd', 'if=/dev/zero', 'bs=1M', 'count=50'], Number.POSITIVE_INFINITY);
  console.log(`${Math.round(carried)} MiB through exec: ${Math.round((carried * 1_000) / (Date.now() - start))} MiB/s`);
  printMemory();

  console.log('eight streams at full speed');
  const streams = Array.from({ length: 8 }, () => drain(api, ['dd', 'if=/dev/zero', 'bs=1M'], floodMs));
  const [times, ...sizes] = await Promise.all([roundTrips(api, floodMs), ...streams]);
  console.log(`  MiB/s: ${sizes.map((size) => ((size * 1_000) / floodMs).toFixed(1)).join(' ')}`);
  printMemory();
  const downs = await manager.ok(['events', '--since', `${start / 1000}`, '--until', '0s', '-f', 'type=node']);
  console.log(`  events of nodes: ${downs || 'none'}`);
  if (downs !== '' || Math.max(...times) >= heartbeatMs) process.exitCode = 1;
} finally {
  api.close();
  await hosts.down();
}
