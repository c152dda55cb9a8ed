/** The loss of managers on real hosts, for the tests of recovery. */
import { join } from 'node:path';
import { beCalm, formCluster, nodeTable, page, running } from './cluster.ts';
import { type Host, type Hosts, until } from './hosts.ts';
import { serveLocalImages, serveWhoami } from './images.ts';

/** Hosts 1 to 3 become managers, host 4 a worker. `web` runs on 1 and 4, and has port 8080. */
export async function prepare(hosts: Hosts): Promise<void> {
  await serveLocalImages(hosts);
  await serveWhoami(hosts);
  await formCluster(hosts, 3, 4);
  const first = hosts.host(1);
  await first.ok(beCalm);
  await first.ok([
    ...['service', 'create', '-d', '--name', 'web', '--replicas', '2', '--replicas-max-per-node', '1'],
    ...['--constraint', 'node.hostname!=n2', '--constraint', 'node.hostname!=n3'],
    ...['--publish', '8080:80', 'whoami'],
  ]);
  await until('web runs', async () => (await running(first, 'web')).length === 2 || undefined);
  const answers = new Set<string>();
  await until('both tasks answer', async () => {
    const answer = await page(first.address, 8080);
    return (answer !== undefined && answers.add(answer).size === 2) || undefined;
  });
}

/** What `tscluster recover` reports once the survivor has noticed the loss. */
export function recoveryReport(survivor: Host): Promise<string> {
  return until('recover offers to go on', async () => {
    const { stdout, stderr } = await survivor.cli(['recover']);
    if (!stderr.includes('tscluster recover --force')) throw new Error(stderr);
    return stdout;
  });
}

export async function untilManagers(ask: Host, count: number): Promise<void> {
  await until(`${count} managers vote`, async () => {
    const voters = (await nodeTable(ask)).filter(({ manager }) => ['Leader', 'Reachable'].includes(manager));
    return voters.length === count || undefined;
  });
}

export async function configNames(ask: Host): Promise<readonly string[]> {
  return (await ask.ok(['config', 'ls', '--format', '{{.Name}}'])).split('\n').filter(Boolean);
}

/**
 * Takes a backup on host 2 while a client of each manager creates configs, after `writesMin` of
 * them. `acknowledged` has the names of those that were confirmed before the backup began.
 */
export async function backupUnderLoad(hosts: Hosts, writesMin: number) {
  const written: string[] = [];
  const done = new AbortController();
  const writers = hosts.hosts.slice(0, 3).map(async (host) => {
    for (let count = 0; !done.signal.aborted; count++) {
      const name = `${host.name}-${count}`;
      if ((await host.cli(['config', 'create', name, '-'], name)).code === 0) written.push(name);
    }
  });
  try {
    const file = join(hosts.dir, 'cluster.backup');
    const token = await hosts.host(2).ok(['join-token', '-q', 'manager']);
    await until('the clients write', async () => written.length >= writesMin || undefined);
    const acknowledged = [...written];
    await hosts.host(2).ok(['backup', file]);
    return { file, token, acknowledged };
  } finally {
    done.abort();
    await Promise.all(writers);
  }
}

/** `node ls` cannot show this: the backup already says that the worker is ready. */
export async function untilFollowing(worker: Host, manager: Host): Promise<void> {
  await until(`${worker.name} takes commands from ${manager.name}`, async () => {
    if (!(await worker.ok(['info'])).includes(manager.address)) return undefined;
    const task = (await running(manager, 'web')).find(({ node }) => node === worker.name);
    return task && manager.ok(['exec', task.name, 'sh', '-c', ':']);
  });
}
