/**
 * What usage and metrics cost a node with 100 real containers. Run as root: `npm run bench -- usage`.
 * It measures CPU time, so other work on the machine matters little.
 */
import { readFileSync } from 'node:fs';
import { createClient } from '../src/client/index.ts';
import { sleep } from '../src/lib/clock.ts';
import { realClock } from '../src/lib/real.ts';
import { usageStepMs } from '../src/model/messages/usage.ts';
import { processesIn } from '../src/worker/containerd/host/cgroups.ts';
import { cgroupMeter } from '../src/worker/containerd/usage.ts';
import { beCalm, formCluster } from '../test/e2e/cluster.ts';
import { Hosts, until } from '../test/e2e/hosts.ts';
import { serveLocalImages } from '../test/e2e/images.ts';

const count = 100;
const rounds = 10;

/** Reads the CPU time of the main thread, which does this work. */
function cpuMs(pid: number | undefined): number {
  return Number.parseInt(readFileSync(`/proc/${pid}/schedstat`, 'utf8'), 10) / 1e6;
}

async function report(what: string, pid: number | undefined, work: () => unknown): Promise<void> {
  const costs: number[] = [];
  for (let round = 0; round < rounds; round++) {
    await sleep(realClock, 1_100); // a page of metrics is shared for a second
    const before = cpuMs(pid);
    await work();
    await sleep(realClock, 10); // the kernel adds up the time when a thread sleeps
    costs.push(cpuMs(pid) - before);
  }
  console.log(`${what}: ${costs.sort((a, b) => a - b)[rounds / 2]?.toFixed(1)} ms CPU (median of ${rounds})`);
}

const hosts = await Hosts.up({ prefix: 'tus', network: '10.99.72', count: 1 });
const host = hosts.host(1);
const client = createClient({ socketPath: host.socket });
try {
  await serveLocalImages(hosts);
  await host.start(['--metrics-addr', host.address]);
  await formCluster(hosts, 1);
  await host.ok(beCalm);
  await host.ok(['service', 'create', '-d', '--name', 'idle', '--replicas', `${count}`, 'busybox', 'sleep', '9999']);
  const ids = await until('all run', async () => {
    const reported = Object.keys((await client.usage()).tasks);
    return reported.length === count ? reported : undefined;
  });
  const pathOf = (id: string) => `/${host.containerdNamespace}/${id}`;
  const meter = cgroupMeter(pathOf, (id) => processesIn(pathOf(id))[0]);
  await report('reading all counters', process.pid, () => ids.map((id) => meter.task(id)));
  await report('usage with history', host.pid, () => client.usage({ service: 'idle', history: true }));
  await report('/metrics', host.pid, async () => (await fetch(`http://${host.address}:9323/metrics`)).text());
  const before = cpuMs(host.pid);
  await sleep(realClock, 3 * usageStepMs);
  console.log(`the whole daemon at rest: ${((cpuMs(host.pid) - before) / 3).toFixed(1)} ms CPU per 10 s`);
} finally {
  client.close();
  await hosts.down();
}
