/**
 * The tests: what is asked of a cluster through the Docker Engine API, and how long it takes. The
 * same for both sides.
 */
import { setTimeout as pause } from 'node:timers/promises';
import type { ApiConfig, ApiNode, ApiService, ApiTask } from '../src/client/index.ts';
import { execute, type Host, until } from '../test/e2e/hosts.ts';
import { call, get } from '../test/e2e/truth.ts';
import { median } from './report.ts';
import { addressOf, type Ground } from './subject.ts';

/** Case of the targets → figure. */
type Figures = Readonly<Record<string, number>>;
export type Test = (ground: Ground) => Promise<Figures>;

/** In this order: what cuts cables comes after what does not depend on it. */
export const tests: Readonly<Record<string, Test>> = {
  'create 3': (ground) => create(ground, 3),
  'create 30': (ground) => create(ground, 30),
  'create 100': (ground) => create(ground, 100),
  'update 6': (ground) => update(ground, 6),
  exec,
  failover: (ground) => failover(ground, 6),
  leader: loseLeader,
  'writes 1': (ground) => writes(ground, 1),
  'writes 32': (ground) => writes(ground, 32),
  'reads 16': (ground) => reads(ground, 16),
};

/** From the request to all replicas running. */
async function create(ground: Ground, replicas: number): Promise<Figures> {
  const times: number[] = [];
  for (let round = 0; round < (replicas > 50 ? 1 : 3); round++) {
    const name = `create${round}`;
    const start = performance.now();
    await createService(ground, serviceSpec(ground, name, replicas));
    times.push(performance.now() - start);
    await call(ground.leader, 'DELETE', `/services/${name}`);
    await pause(replicas * 60 + 1_500);
  }
  return { [`create ${replicas}`]: median(times) ?? 0 };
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
    await call(leader, 'DELETE', '/services/failover');
    await pause(3_000);
  }
}

/** From the pulled cable of the leader's host to a write that another manager takes. */
async function loseLeader({ leader, follower }: Ground): Promise<Figures> {
  const start = performance.now();
  try {
    await leader.cut();
    await until('a write taken', () =>
      call<object>(follower, 'POST', '/configs/create', { Name: `leader${Date.now()}`, Data: 'eA==' }, 1_000),
    );
    return { leader: performance.now() - start };
  } finally {
    await leader.heal();
  }
}

/** Configs of 100 bytes. */
async function writes({ leader }: Ground, clients: number): Promise<Figures> {
  const seconds = 5;
  const Data = Buffer.alloc(100, 'x').toString('base64');
  const tag = `writes${clients}-${Date.now()}-`;
  let count = 0;
  const times = await load(clients, seconds, () =>
    call(leader, 'POST', '/configs/create', { Name: `${tag}${count++}`, Data }),
  );
  for (const { ID, Spec } of await get<ApiConfig[]>(leader, '/configs'))
    if (Spec.Name.startsWith(tag)) await call(leader, 'DELETE', `/configs/${ID}`);
  const within = (share: number) => times[Math.floor(times.length * share)] ?? 0;
  const name = `writes ${clients}`;
  return { [name]: times.length / seconds, [`${name} p50`]: within(0.5), [`${name} p99`]: within(0.99) };
}

async function reads({ leader }: Ground, clients: number): Promise<Figures> {
  const seconds = 3;
  const figures: Record<string, number> = {};
  for (const path of ['/services', '/tasks', '/nodes'])
    figures[`reads ${path}`] = (await load(clients, seconds, () => get(leader, path))).length / seconds;
  return figures;
}

/**
 * Each client makes one request after the other. Gives what each request took, in ms, the shortest
 * first.
 */
async function load(clients: number, seconds: number, ask: () => Promise<unknown>): Promise<readonly number[]> {
  const times: number[] = [];
  const end = performance.now() + seconds * 1_000;
  const client = async () => {
    for (let start = performance.now(); start < end; start = performance.now()) {
      await ask();
      times.push(performance.now() - start);
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
  return times.sort((a, b) => a - b);
}

function serviceSpec({ image }: Ground, name: string, replicas: number) {
  return {
    Name: name,
    TaskTemplate: {
      ContainerSpec: { Image: image, Command: ['sleep', '1000000'], StopGracePeriod: 100_000_000 },
      RestartPolicy: { Condition: 'any', Delay: 0 },
    },
    Mode: { Replicated: { Replicas: replicas } },
  };
}

/** Returns once all replicas run. */
async function createService({ leader }: Ground, spec: ReturnType<typeof serviceSpec>): Promise<void> {
  await call(leader, 'POST', '/services/create', spec);
  await allRun(leader, spec.Name, spec.Mode.Replicated.Replicas);
}

function allRun(
  ask: Host,
  service: string,
  replicas: number,
  counts: (task: ApiTask) => boolean = () => true,
): Promise<true> {
  const filters = encodeURIComponent(JSON.stringify({ service: [service] }));
  return until(`${replicas} replicas running`, async () => {
    const tasks = await get<ApiTask[]>(ask, `/tasks?filters=${filters}`);
    const running = tasks.filter((task) => task.Status.State === 'running' && task.DesiredState === 'running');
    return running.filter(counts).length >= replicas ? true : undefined;
  });
}
