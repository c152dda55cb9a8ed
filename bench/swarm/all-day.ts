/** What a running application pays: logs, health checks, and data through `exec`. */
import { setTimeout as pause } from 'node:timers/promises';
import type { ApiNode, ApiTask } from '../../src/client/index.ts';
import { type Host, must, until } from '../../test/e2e/hosts.ts';
import { get } from '../../test/e2e/truth.ts';
import { measureHostsMs } from '../processes.ts';
import { median } from './report.ts';
import { createService, hasCrun, removeService, serviceSpec } from './services.ts';
import { addressOf, type Ground } from './subject.ts';

type Figures = Record<string, number>;

const line = 'GET /products/123?page=2 200 5123 https://shop.example.com/ Mozilla/5.0 X11 Linux x86_64 in 0.012 s';
/** They nearly fill a task's three files of 10 MB, and both sides keep them all. */
const fullLogLines = 140_000;

interface Window {
  readonly afterMs: number;
  readonly ms: number;
}

/**
 * Logging costs less than the collections that follow a daemon's start. So its window begins after
 * those, and holds one round of everything that a daemon does regularly.
 */
const loggingWindow: Window = { afterMs: 40_000, ms: 60_000 };
const healthWindow: Window = { afterMs: 2_000, ms: 10_000 };

interface Tasks {
  readonly replicas?: number;
  readonly runtime?: string;
  readonly container?: object;
}

/**
 * Runs the tasks on the leader's host, because an engine reaches no other. `work` is called with
 * the name of one container.
 */
async function withTasks<T>(
  ground: Ground,
  { replicas = 1, runtime = 'runc', container = {} }: Tasks,
  work: (name: string) => Promise<T>,
): Promise<T> {
  const { leader } = ground;
  const node = (await get<ApiNode[]>(leader, '/nodes')).find((one) => addressOf(one) === leader.address);
  const spec = serviceSpec(ground, 'app', replicas, runtime);
  const TaskTemplate = {
    ...spec.TaskTemplate,
    ContainerSpec: { ...spec.TaskTemplate.ContainerSpec, ...container },
    Placement: { Constraints: [`node.id==${node?.ID}`] },
  };
  await createService(ground, { ...spec, TaskTemplate });
  const [task] = await get<ApiTask[]>(leader, '/tasks');
  const result = await work(`app.${task?.Slot}.${task?.ID}`);
  await removeService(ground, 'app', replicas);
  return result;
}

/** Gives the share of a core, in per cent, that all hosts use outside their containers. */
async function measureCpu({ hosts }: Ground, window: Window): Promise<number> {
  await pause(window.afterMs);
  const [began, before] = [performance.now(), measureHostsMs(hosts.dir)];
  await pause(window.ms);
  const elapsedMs = performance.now() - began;
  return (100 * (measureHostsMs(hosts.dir) - before)) / elapsedMs;
}

async function runShell({ socket }: Host, script: string): Promise<string> {
  return (
    await must('sh', ['-c', `export DOCKER_HOST=unix://${socket} TSCLUSTER_HOST=unix://${socket}; ${script}`])
  ).trim();
}

/** Gives the median time of a script, which has to print this number. */
async function timeShell(host: Host, script: string, expected: number, runs = 1): Promise<number> {
  const times: number[] = [];
  while (times.length < runs) {
    const began = performance.now();
    const printed = await runShell(host, script);
    times.push(performance.now() - began);
    if (printed !== `${expected}`) throw new Error(`"${script}" printed ${printed}, not ${expected}`);
  }
  return median(times) ?? 0;
}

export async function logSteadily(ground: Ground): Promise<Figures> {
  // `read` waits without starting a process.
  const Command = ['sh', '-c', `sleep 1000000 | while :; do echo '${line}'; read -t 0.02 nothing; done`];
  const measure = () => measureCpu(ground, loggingWindow);
  return { steady: await withTasks(ground, { replicas: 10, container: { Command } }, measure) };
}

export async function checkHealth(ground: Ground): Promise<Figures> {
  const container = { Healthcheck: { Test: ['CMD-SHELL', 'true'], Interval: 5e9 } };
  const measure = (runtime: string) =>
    withTasks(ground, { replicas: 20, runtime, container }, () => measureCpu(ground, healthWindow));
  return { health: await measure('runc'), ...((await hasCrun(ground)) && { 'health crun': await measure('crun') }) };
}

export function readFullLog(ground: Ground): Promise<Figures> {
  const { leader, client } = ground;
  const Command = ['sh', '-c', `yes '${line}' | head -n ${fullLogLines - 1}; echo done; exec sleep 1000000`];
  return withTasks(ground, { container: { Command } }, async (name) => {
    await until(
      'the log is full',
      async () => (await runShell(leader, `docker logs -n 1 ${name}`)) === 'done' || undefined,
    );
    return {
      'logs all': await timeShell(leader, `docker logs ${name} | wc -l`, fullLogLines, 3),
      'logs tail': await timeShell(leader, `${client.join(' ')} service logs --tail 100 app | wc -l`, 100, 5),
    };
  });
}

export function pipeThroughExec(ground: Ground): Promise<Figures> {
  const { leader, follower, orchestrator } = ground;
  return withTasks(ground, {}, async (name) => {
    const out = `docker exec ${name} dd if=/dev/zero bs=1000000 count=500 2>/dev/null | wc -c`;
    // busybox's `wc` would be slower than the stream.
    const into = `head -c 500000000 /dev/zero | docker exec -i ${name} dd of=/dev/null bs=65536 2>/dev/null; echo $?`;
    const measure = async (host: Host, suffix: string): Promise<Figures> => ({
      [`bulk out${suffix}`]: await timeShell(host, out, 500e6),
      [`bulk in${suffix}`]: await timeShell(host, into, 0),
    });
    return { ...(await measure(leader, '')), ...(orchestrator === 'tscluster' && (await measure(follower, ' far'))) };
  });
}
