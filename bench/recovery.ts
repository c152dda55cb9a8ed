/** Times the recovery from a lost quorum and a restore, on real hosts. Needs root and a build. */
import { loadavg } from 'node:os';
import { beQuick, containers } from '../test/e2e/cluster.ts';
import {
  backupUnderLoad,
  configNames,
  prepare,
  recoveryReport,
  untilFollowing,
  untilManagers,
} from '../test/e2e/disasters.ts';
import { Hosts } from '../test/e2e/hosts.ts';

async function timed(what: string, work: () => Promise<unknown>): Promise<void> {
  const start = performance.now();
  await work();
  console.log(`${what}: ${((performance.now() - start) / 1000).toFixed(1)} s`);
}

async function loseQuorum(hosts: Hosts): Promise<void> {
  const [survivor, lost] = [hosts.host(1), [hosts.host(2), hosts.host(3)]];
  await Promise.all(lost.map((host) => host.losePower()));
  await timed('from the loss of two managers to the report of "recover"', () => recoveryReport(survivor));
  await timed('from "recover --force" to an acknowledged write', async () => {
    await survivor.ok(['recover', '--force']);
    await survivor.ok(['config', 'create', 'recovered', '-'], 'x');
  });
  await timed('from starting the lost managers to three managers', async () => {
    await Promise.all(lost.map((host) => host.start(['--boot-id', 'next'])));
    await untilManagers(survivor, 3);
  });
}

async function loseAllManagers(hosts: Hosts): Promise<void> {
  const [worker, spare] = [hosts.host(4), hosts.host(5)];
  await spare.start();
  await hosts.host(1).ok(beQuick);
  const { file, token, acknowledged } = await backupUnderLoad(hosts, 1000);
  const before = await containers(hosts, worker);
  await Promise.all(hosts.hosts.slice(0, 3).map((host) => host.losePower()));
  await timed('from "restore" to an acknowledged write', async () => {
    await spare.ok(['restore', file], token);
    await spare.ok(['config', 'create', 'restored', '-'], 'x');
  });
  await timed('from there until the worker follows the new manager', () => untilFollowing(worker, spare));
  const [names, after] = [new Set(await configNames(spare)), await containers(hosts, worker)];
  const missing = acknowledged.filter((name) => !names.has(name)).length;
  const restarted = [...before].filter(([id, pid]) => after.get(id) !== pid).length;
  console.log(`writes acknowledged before the backup: ${acknowledged.length}, missing: ${missing}`);
  console.log(`containers on the worker: ${before.size}, restarted: ${restarted}`);
  if (missing + restarted > 0) process.exitCode = 1;
}

const hosts = await Hosts.up({ prefix: 'tsbrc', network: '10.96.17', count: 5 });
try {
  await prepare(hosts);
  await loseQuorum(hosts);
  await loseAllManagers(hosts);
  console.log(`load average: ${loadavg()[0]?.toFixed(1)}`);
} finally {
  await hosts.down();
}
