/**
 * Shows whether a daemon's heap grows with its tasks. A manager and a worker run short tasks on a
 * routed network, with clients that are cut off. It counts each kind of object after 200 tasks and
 * after 1,000, and exits with 1 if one has grown with them. `KEEP=1` keeps the heap snapshots.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { usageStepMs, usageStepsMax } from '../src/model/messages/usage.ts';
import { beCalm, formCluster, running } from '../test/e2e/cluster.ts';
import { type Host, Hosts, until } from '../test/e2e/hosts.ts';
import { serveLocalImages } from '../test/e2e/images.ts';
import { type Census, countKinds, listGrowths } from '../test/support/heap.ts';
import { packagedCommand } from './swarm/packaged.ts';

const [firstTasks, lastTasks, tasksPerRound] = [200, 1_000, 20];
/** A kind grows with the tasks if every tenth task leaves one. */
const growthMax = (lastTasks - firstTasks) / 10;

/** A snapshot begins with a collection. */
async function takeCensus({ name, pid }: Host, dir: string): Promise<Census> {
  if (pid === undefined) throw new Error(`the daemon of ${name} has ended`);
  const known = readdirSync(dir);
  process.kill(pid, 'SIGUSR2');
  return until(`the heap of ${name} is written`, async () => {
    const file = readdirSync(dir).find((one) => !known.includes(one));
    return file === undefined ? undefined : countKinds(readFileSync(join(dir, file), 'utf8'));
  });
}

/** Starts and ends ten tasks behind the route, and ten of a job. */
async function runRound(manager: Host, command: readonly string[]): Promise<void> {
  const scaleTo = async (replicas: number) => {
    await manager.ok(['service', 'scale', '-d', `web=${replicas}`]);
    await until(`${replicas} tasks run`, async () => (await running(manager, 'web')).length === replicas || undefined);
  };
  await scaleTo(12);
  await manager.run('curl', ['-sk', '--resolve', `web.test:443:${manager.address}`, 'https://web.test/[1-20]']);
  const clients = ['service logs -f web', 'events', 'stats', 'exec web.1 sleep 3', 'exec web.2 sleep 3'];
  const runKilled = (line: string) => manager.run('timeout', ['-s', 'KILL', '2', ...command, ...line.split(' ')]);
  await Promise.all(clients.map(runKilled));
  await scaleTo(2);
  await manager.ok(['service', 'update', '--force', '-q', 'job']);
}

async function createServices(manager: Host): Promise<void> {
  await manager.ok(['network', 'create', '-d', 'overlay', 'net']);
  const create = (flags: string, script: string) =>
    manager.ok([...`service create -q --network net ${flags} busybox sh -c`.split(' '), script]);
  const serve = 'echo up; trap exit TERM; httpd -f -p 80 & wait';
  await create('--name web --replicas 2 --route web.test:80,tls=internal --publish 8080:80', serve);
  await create('--name job --mode replicated-job --replicas 10 --max-concurrent 5', 'echo done');
}

const dir = mkdtempSync(join(tmpdir(), 'tscluster-heaps-'));
const nodeFlags = `--heapsnapshot-signal=SIGUSR2 --diagnostic-dir=${dir}`;
const command = await packagedCommand();
const [program = '', ...args] = command.map((word) =>
  word.startsWith('NODE_OPTIONS=') ? `${word} ${nodeFlags}` : word,
);
const hosts = await Hosts.up({ prefix: 'heap', network: '10.79.9', count: 2 });
try {
  await serveLocalImages(hosts);
  for (const host of hosts.hosts) await host.startEngine(program, [...args, 'daemon', ...host.daemonFlags]);
  // By default Raft's log is cut only every 10,000 entries, and would look like a leak until then.
  await formCluster(hosts, 1, 2, ['--snapshot-interval', '20']);
  const manager = hosts.host(1);
  await manager.ok([...beCalm, '--log-retention', '1m']);
  await createServices(manager);
  const censuses = new Map<Host, Census>();
  for (let tasks = tasksPerRound; tasks <= lastTasks; tasks += tasksPerRound) {
    await runRound(manager, command);
    console.error(`${tasks} tasks`);
    if (tasks !== firstTasks && tasks !== lastTasks) continue;
    // What a node keeps of ended tasks has to expire: their logs, and at the end also their usage.
    await pause(tasks === firstTasks ? 130_000 : (usageStepsMax + 2) * usageStepMs);
    for (const host of hosts.hosts) {
      await takeCensus(host, dir); // Node.js frees some objects only after a collection
      const [before, now] = [censuses.get(host), await takeCensus(host, dir)];
      censuses.set(host, now);
      if (before === undefined) continue;
      const growths = listGrowths(before, now);
      console.log(host === manager ? 'the manager' : 'the worker');
      console.table(growths.slice(0, 12));
      if (growths.some(({ growth }) => growth >= growthMax)) process.exitCode = 1;
    }
  }
} finally {
  await hosts.down();
  if (process.env['KEEP'] === '1') console.log(`the snapshots are in ${dir}`);
  else rmSync(dir, { recursive: true });
}
