/**
 * The tests: what is asked of a cluster through the Docker Engine API, and how long it takes. The
 * same for both sides.
 */

import { setTimeout as pause } from 'node:timers/promises';
import type { ApiNode, ApiService, ApiTask } from '../../src/client/index.ts';
import { execute, until } from '../../test/e2e/hosts.ts';
import { call, get } from '../../test/e2e/truth.ts';
import { sum, totalMs } from '../processes.ts';
import { checkHealth, logSteadily, pipeThroughExec, readFullLog } from './all-day.ts';
import { deploy } from './deploy.ts';
import { containerdAlone } from './limits.ts';
import { loseLeader } from './lost-leader.ts';
import { buildAndDeploy } from './own-images.ts';
import { rebalance } from './rebalance.ts';
import { median } from './report.ts';
import { restAfterDeploy, restWithServices } from './resting.ts';
import { routeRate, routeUpdates } from './routes.ts';
import { allRun, createService, hasCrun, removeService, serviceSpec } from './services.ts';
import { addressOf, type Ground } from './subject.ts';
import { moveDowntime, volumeMove } from './volume-move.ts';
import { measureWrites } from './writes.ts';

/** Case of the targets → figure. */
type Figures = Readonly<Record<string, number>>;
export type Test = (ground: Ground) => Promise<Figures>;

/** In this order: what cuts cables comes after what does not depend on it. */
export const tests: Readonly<Record<string, Test>> = {
  memory: restAfterDeploy,
  'create 3': (ground) => create(ground, 3),
  'create 30': (ground) => create(ground, 30),
  'create 100': (ground) => create(ground, 100),
  crun: createWithCrun,
  'update 6': (ground) => update(ground, 6),
  deploy,
  exec,
  steady: logSteadily,
  logs: readFullLog,
  bulk: pipeThroughExec,
  health: checkHealth,
  rebalance,
  move: volumeMove,
  downtime: moveDowntime,
  'route rate': routeRate,
  'route updates': (ground) => routeUpdates(ground, 50),
  failover: (ground) => failover(ground, 6),
  leader: loseLeader,
  writes: ({ leader }) => measureWrites(leader, 'writes'),
  resting: restWithServices,
  follower: ({ follower }) => measureWrites(follower, 'follower writes'),
  'create limits': createLimits,
  'image deploy': buildAndDeploy,
};

/** Rows that belong together, by the names of their tests or the first words of those. */
export const groups: Readonly<Record<string, readonly string[]>> = {
  tasks: ['create', 'crun', 'update', 'exec'],
  'all-day': ['steady', 'logs', 'bulk', 'health'],
  deploys: ['deploy', 'image', 'rebalance', 'route updates'],
  failures: ['failover', 'leader'],
  routes: ['route rate'],
  moves: ['move', 'downtime'],
  load: ['memory', 'writes', 'resting', 'follower'],
};

async function create(ground: Ground, replicas: number): Promise<Figures> {
  const { ms, cpuMs } = await timeCreation(ground, replicas, 'runc');
  return { [`create ${replicas}`]: ms, [`create ${replicas} cpu`]: cpuMs / replicas };
}

/** Only where crun works. */
async function createWithCrun(ground: Ground): Promise<Figures> {
  if (!(await hasCrun(ground))) return {};
  const ms = async (replicas: number) => (await timeCreation(ground, replicas, 'crun')).ms;
  return { 'crun 3': await ms(3), 'crun 30': await ms(30) };
}

/** From the request to all replicas running, and what all daemons used meanwhile. */
async function timeCreation(ground: Ground, replicas: number, runtime: string) {
  const usedMs = () => sum(ground.hosts.hosts.map(({ pid }) => totalMs(pid)));
  const times: number[] = [];
  const cpuTimes: number[] = [];
  for (let round = 0; round < repeats(replicas); round++) {
    const name = `create${round}`;
    const usedBefore = usedMs();
    const start = performance.now();
    await createService(ground, serviceSpec(ground, name, replicas, runtime));
    times.push(performance.now() - start);
    cpuTimes.push(usedMs() - usedBefore);
    await removeService(ground, name, replicas);
  }
  return { ms: median(times) ?? 0, cpuMs: median(cpuTimes) ?? 0 };
}

function repeats(replicas: number): number {
  if (replicas > 50) return 1;
  return replicas > 5 ? 3 : 5;
}

async function createLimits(ground: Ground): Promise<Figures> {
  if (ground.orchestrator === 'swarm') return {};
  await createService(ground, serviceSpec(ground, 'original', 3));
  const figures: Record<string, number> = {};
  const measure = async (name: string, replicas: number, oci: string) => {
    const times: number[] = [];
    while (times.length < repeats(replicas)) times.push(await containerdAlone(ground, replicas, oci));
    figures[`${name} ${replicas} limit`] = median(times) ?? 0;
  };
  for (const replicas of [3, 30, 100]) await measure('create', replicas, 'runc');
  if (await hasCrun(ground)) for (const replicas of [3, 30]) await measure('crun', replicas, 'crun');
  await removeService(ground, 'original', 3);
  return figures;
}

/** From the request to "completed", one replica after the other, each watched for 100 ms. */
async function update(ground: Ground, replicas: number): Promise<Figures> {
  const { leader } = ground;
  const config = { Parallelism: 1, Delay: 0, Monitor: 100_000_000, FailureAction: 'pause', Order: 'stop-first' };
  const before = { ...serviceSpec(ground, 'updated', replicas), UpdateConfig: config };
  await createService(ground, before);
  await pause(1_000);
  const { ID, Version } = await get<ApiService>(leader, '/services/updated');
  const { TaskTemplate: task } = before;
  const after = { ...before, TaskTemplate: { ...task, ContainerSpec: { ...task.ContainerSpec, Env: ['V=2'] } } };
  const start = performance.now();
  await call(leader, 'POST', `/services/${ID}/update?version=${Version.Index}`, after);
  await until('update completed', async () => {
    const { UpdateStatus } = await get<ApiService>(leader, `/services/${ID}`);
    return UpdateStatus?.State === 'completed' ? true : undefined;
  });
  const ms = performance.now() - start;
  await call(leader, 'DELETE', `/services/${ID}`);
  await pause(3_000);
  return { [`update ${replicas}`]: ms };
}

/**
 * Docker's client, from its start to its exit. The container is on the leader's host, because an
 * engine reaches no other.
 */
async function exec(ground: Ground): Promise<Figures> {
  const { leader } = ground;
  const node = (await get<ApiNode[]>(leader, '/nodes')).find((one) => addressOf(one) === leader.address);
  const spec = serviceSpec(ground, 'web', 1);
  const TaskTemplate = { ...spec.TaskTemplate, Placement: { Constraints: [`node.id==${node?.ID}`] } };
  await createService(ground, { ...spec, TaskTemplate });
  const [task] = await get<ApiTask[]>(leader, '/tasks');
  const times: number[] = [];
  for (let round = 0; round < 21; round++) {
    const start = performance.now();
    const run = await execute('docker', ['-H', `unix://${leader.socket}`, 'exec', `web.1.${task?.ID}`, 'true']);
    if (run.code !== 0) throw new Error(`docker exec: ${run.stdout}${run.stderr}`);
    times.push(performance.now() - start);
  }
  await call(leader, 'DELETE', '/services/web');
  return { exec: median(times) ?? 0 };
}

/** From the pulled cable of a host to as many replicas running on the others. */
async function failover(ground: Ground, replicas: number): Promise<Figures> {
  const { leader, follower } = ground;
  await createService(ground, serviceSpec(ground, 'failover', replicas));
  await pause(2_000);
  const lost = (await get<ApiNode[]>(leader, '/nodes')).find((node) => addressOf(node) === follower.address);
  try {
    await follower.cut();
    const start = performance.now();
    await allRun(leader, 'failover', replicas, (task) => task.NodeID !== lost?.ID);
    return { failover: performance.now() - start };
  } finally {
    await follower.heal();
    await pause(8_000);
    await removeService(ground, 'failover', replicas);
  }
}
