/**
 * A site is a replicated or global service with a route or a published port. Somebody waits for its
 * answers, so it is down without a task, whatever the exit code of the last one. Pure.
 */

import { defined } from '../lib/defined.ts';
import { replicasOf } from '../model/defaults.ts';
import type { Service, Task } from '../model/objects.ts';
import { routeAddress } from '../model/routes/route.ts';
import { isServer, routesOf } from '../model/routes/routing.ts';
import { isJobSpec } from '../model/services/job.ts';
import { isOneOff } from '../model/services/one-off.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { hasRun, isMigration } from '../releases/migration.ts';
import { describeClosedPort } from '../tasks/closed-port.ts';
import { slotOutcome } from '../tasks/outcome.ts';
import { crashLoopRestarts } from '../tasks/restarts.ts';
import { isHealthyOn, listRefusedPorts } from '../tasks/serving.ts';
import { currentTask, slotOf, tasksInSlot } from '../tasks/slot.ts';
import { endedByItself, isWanted } from '../tasks/task.ts';
import { hasEndedBeforeOpening } from './clean-exits.ts';
import { type Found, type ServiceFacts, serviceCommands } from './facts.ts';

/**
 * How long a site may be without a running task before it counts as down. A pull, a start or a move
 * may take this long, and a notification still comes within five minutes.
 */
const patienceMs = 3 * 60_000;
/** How long a running task may keep its routed port closed before that is a problem. */
const listenMs = 30_000;
/** A task that ends sooner has served nobody, unlike a server that exits to renew itself. */
const briefMs = 10_000;

export function outageOf(facts: ServiceFacts): Found | undefined {
  const { view, service } = facts;
  const why = isSite(service) ? whyDown(facts) : undefined;
  if (why === undefined || isMigration(view, service)) return undefined;
  const text = `service ${service.spec.Name} is down: ${why.text}`;
  const remedy = serviceCommands(service, why.verb);
  return { code: 'site-down', level: 'critical', check: 'services', text, remedy, ...defined({ since: why.since }) };
}

export function isSite({ spec }: Service): boolean {
  if (isJobSpec(spec) || isOneOff(spec.Labels) || (spec.Mode.Global === undefined && replicasOf(spec) === 0))
    return false;
  return isServer(spec);
}

interface Cause {
  readonly text: string;
  /** The subcommand of `service` that shows more. */
  readonly verb: string;
  readonly since?: number;
}

/** Whether each slot has ended with 0 for good, or keeps doing so at once. */
export function endsEverywhere(facts: ServiceFacts): boolean {
  return facts.slots.length > 0 && listLastingSlots(facts).length === 0;
}

function listLastingSlots({ now, service, slots }: ServiceFacts): ServiceFacts['slots'] {
  return slots.filter(
    ({ tasks }) => slotOutcome(tasks, service.startVersion) !== 'succeeded' && !keepsEnding(tasks, now),
  );
}

function whyDown(facts: ServiceFacts): Cause | undefined {
  const { view, now, service } = facts;
  if (endsEverywhere(facts))
    return { text: 'its command ends with 0, but a server has to keep running in the foreground', verb: 'logs' };
  const tasks = listLastingSlots(facts).flatMap((slot) => slot.tasks);
  const running = tasks.filter((task) => isHealthyOn(task, view.get('node', task.nodeId)));
  if (running.length > 0) {
    const mayBeStarting = running.every(({ meta, lastStepAt = meta.updatedAt }) => now - lastStepAt <= listenMs);
    const text = mayBeStarting ? undefined : describeClosedRoute(facts, running);
    return text === undefined ? undefined : { text, verb: 'logs' };
  }
  const since = downSince(view, service, tasks);
  if (now - since <= patienceMs) return undefined;
  return { text: `no task has run for over ${patienceMs / 60_000} minutes`, verb: 'explain', since };
}

/**
 * Names a route whose port all running tasks refuse, without waiting as the problem `site-down`
 * does. No task waits for a port that its slot has never had open, so nothing else would name that
 * port.
 */
export function describeNewClosedRoute(view: ClusterView, service: Service, now: number): readonly string[] {
  const running = [...view.tasksOfService(service.id)].filter((task) =>
    isHealthyOn(task, view.get('node', task.nodeId)),
  );
  if (running.every((task) => listRefusedPorts(task).length > 0)) return [];
  return [describeClosedRoute({ view, service, now }, running) ?? []].flat();
}

/**
 * Names a route that all of the `running` tasks refuse. A task whose node cannot check the port
 * does not count as refusing, since it may serve the route.
 */
function describeClosedRoute(
  { view, service: { id, spec }, now }: Pick<ServiceFacts, 'view' | 'service' | 'now'>,
  running: readonly Task[],
): string | undefined {
  const route = routesOf(spec).find(({ port = 0 }) =>
    running.every(({ status }) => status.routed?.closed.includes(port)),
  );
  if (route?.port === undefined) return undefined;
  const { port } = route;
  const hasEnded = running.some((task) => hasEndedBeforeOpening(task, tasksInSlot(view, id, slotOf(task)), port, now));
  const cause = hasEnded ? 'its command ends with 0 before it listens' : describeClosedPort(port, running[0]);
  return `no task accepts ${routeAddress(route)}, because ${cause}`;
}

/**
 * Whether the slot's tasks keep ending with 0 soon after their start. The current task may be
 * running at this moment.
 */
function keepsEnding(tasks: readonly Task[], now: number): boolean {
  const [task, ended] = [currentTask(tasks), tasks.findLast(endedByItself)];
  if (task === undefined || ended?.status.state !== TaskState.complete) return false;
  const isBrief = ({ runningSince, endedAt = now }: Task) => endedAt - (runningSince ?? endedAt) < briefMs;
  return task.restarts.length >= crashLoopRestarts && isBrief(ended) && isBrief(task);
}

/**
 * Returns since when the service is down: since its last task ran, unless no task was wanted then.
 */
function downSince(view: ClusterView, { meta }: Service, tasks: readonly Task[]): number {
  const [oldest = meta.updatedAt] = tasks
    .flatMap((task) => (isWanted(task) ? task.meta.createdAt : []))
    .sort((a, b) => a - b);
  return tasks.filter(hasRun).reduce((since, task) => Math.max(since, findEnd(view, task)), oldest);
}

/**
 * Returns when the task ceased to serve. A host that shuts down reports that of its tasks, but
 * nothing writes them when it dies.
 */
function findEnd(view: ClusterView, task: Task): number {
  const node = view.get('node', task.nodeId);
  const diedAt = node?.status.state === 'down' && task.status.halted !== true ? node.status.since : 0;
  return task.endedAt ?? Math.max(task.meta.updatedAt, diedAt);
}
