/** The services that the tests measure. */
import { setTimeout as pause } from 'node:timers/promises';
import type { ApiTask } from '../../src/client/index.ts';
import { type Host, hangMs, until } from '../../test/e2e/hosts.ts';
import { call, get } from '../../test/e2e/truth.ts';
import type { Ground } from './subject.ts';

export function serviceSpec({ image }: Ground, name: string, replicas: number, runtime = 'runc') {
  return {
    Name: name,
    Labels: { 'tscluster.runtime': runtime },
    TaskTemplate: {
      ContainerSpec: { Image: image, Command: ['sleep', '1000000'], StopGracePeriod: 100_000_000 },
      RestartPolicy: { Condition: 'any', Delay: 0 },
    },
    Mode: { Replicated: { Replicas: replicas } },
  };
}

/** Whether this side offers crun. Swarm is always measured with runc. */
export async function hasCrun({ leader }: Ground): Promise<boolean> {
  return 'crun' in (await get<{ Runtimes: object }>(leader, '/info')).Runtimes;
}

/** Returns once all replicas run. */
export async function createService({ leader }: Ground, spec: ReturnType<typeof serviceSpec>): Promise<void> {
  await call(leader, 'POST', '/services/create', spec);
  await allRun(leader, spec.Name, spec.Mode.Replicated.Replicas);
}

/** Also waits for the nodes, which remove containers after the API has forgotten their tasks. */
export async function removeService({ leader }: Ground, name: string, replicas: number): Promise<void> {
  // After a pulled cable Swarm can take long to answer, which must not cost the figure.
  await call(leader, 'DELETE', `/services/${name}`, undefined, hangMs);
  await pause(replicas * 60 + 1_500);
}

export function allRun(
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
