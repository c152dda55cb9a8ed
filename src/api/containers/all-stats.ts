/** One sample of every container, with one question to each node. */
import { deadline } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { Semaphore } from '../../lib/semaphore.ts';
import type { Usage } from '../../model/messages/node-stream.ts';
import type { Task } from '../../model/objects.ts';
import { getHostname } from '../../tasks/name.ts';
import { type ApiContext, manager } from '../context.ts';
import { stateOf } from './convert.ts';
import { answer } from './node.ts';
import { containerStats } from './stats.ts';

/** The most nodes that are asked at a time, since a manager has a limited number of streams. */
const nodesMax = 64;
const sampleLimitMs = 10_000;

interface AllStats {
  readonly Stats: readonly ReturnType<typeof containerStats>[];
  /** Why the containers of some nodes are missing. */
  readonly Errors: readonly string[];
}

/** Samples the tasks' containers. One that has ended has zeros, or is left out if it just did. */
export async function sampleAll(context: ApiContext, tasks: readonly Task[]): Promise<AllStats> {
  const ended = tasks.filter((task) => stateOf(task) !== 'running');
  const running = tasks.filter((task) => stateOf(task) === 'running');
  const Stats = ended.map((task) => containerStats(task, undefined, undefined));
  const Errors: string[] = [];
  const turns = new Semaphore(nodesMax);
  const asked = [...Map.groupBy(running, ({ nodeId }) => nodeId)].map(async ([nodeId, own]) => {
    try {
      const usages = await turns.run(() => sampleNode(context, nodeId, own));
      for (const task of own) {
        const usage = usages[task.id];
        if (usage) Stats.push(containerStats(task, usage, undefined));
      }
    } catch (error) {
      Errors.push(messageOf(error));
    }
  });
  await Promise.all(asked);
  return { Stats, Errors };
}

async function sampleNode(
  context: ApiContext,
  nodeId: string,
  tasks: readonly Task[],
): Promise<Readonly<Record<string, Usage | null>>> {
  const backend = manager(context);
  const stream = await backend.openStream(nodeId);
  const silent = () =>
    new ClusterError(
      'deadline',
      `node ${getHostname(backend.view, nodeId)} sent no usage in ${sampleLimitMs / 1000} s`,
    );
  try {
    stream.send({ kind: 'stats', taskIds: tasks.map(({ id }) => id) });
    return (await deadline(context.clock, sampleLimitMs, answer(stream, 'usage'), silent)).usages;
  } finally {
    stream.close();
  }
}
