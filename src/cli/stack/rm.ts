import type { Command } from 'commander';
import type { ApiService, ApiTask, Client } from '../../client/index.ts';
import { inParts } from '../../client/request.ts';
import { isKind } from '../../lib/errors.ts';
import { stopGraceMs } from '../../model/defaults.ts';
import { stackLabel } from '../../model/services/labels.ts';
import { isTerminal } from '../../model/task-state.ts';
import { spellForImage } from '../../stack/build.ts';
import { isLost } from '../../tasks/task.ts';
import type { Context } from '../context.ts';
import { describeError, describeNotFound } from '../describe-error.ts';
import { printWarnings } from '../output/warnings.ts';
import { readNode, readTask } from '../read-task.ts';
import { listNodesOf } from '../service/wait/read-services.ts';
import { SlowStops } from '../service/wait/slow-stops.ts';
import { retryWhile, timeLimit, timeoutOption, WaitEnded, waitUntil } from '../waiting.ts';
import { groupForRequests, tryTogether } from './many-services.ts';
import { removeImages } from './remove-images.ts';
import { explainStaying, findStackVolumes, type StackVolumes, type UnendedTask } from './volumes.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] STACK [STACK...]')
    .argument('<stacks...>')
    .option('-d, --detach', 'Do not wait for stack removal (default true)')
    .addOption(timeoutOption('10m, plus the stop grace period'))
    .option('--volumes', 'Also remove its volumes with their files, and its unused images STACK/…, on all nodes')
    .action(async (stacks: string[], options: Options) => {
      for (const stack of stacks) await removeStack(ctx, stack, options, stacks);
    });
}

/**
 * How long the removal of each network is retried if the command was not asked to wait. In
 * nanoseconds.
 */
const detachedTimeout = 30e9;
const pollMs = 500;
/** A wait for a volume that no running task explains is mentioned after this time. */
const noticeMs = 10_000;

interface Options {
  readonly detach?: boolean;
  readonly timeout?: number;
  readonly volumes?: boolean;
}

interface Removal {
  readonly kind: string;
  readonly name: string;
  remove(): Promise<void>;
}

async function removeStack(
  ctx: Context,
  stack: string,
  { detach, timeout, volumes = false }: Options,
  leaving: readonly string[],
): Promise<void> {
  const client = await ctx.client();
  const services = await client.services.list({ label: [`${stackLabel}=${stack}`] });
  const subject = { stack, services, leaving };
  const toRemoval = (name: string): Removal => ({
    kind: 'volume',
    name,
    remove: () => client.volumes.remove(name, {}),
  });
  const before = volumes ? await findStackVolumes(client, subject) : undefined;
  const removals = [...(await find(client, stack, services)), ...(before?.own ?? []).map(toRemoval)];
  const waits = volumes || detach === false;
  const graceMs = waits ? Math.max(0, ...services.map(({ Spec }) => stopGraceMs(Spec.TaskTemplate))) : 0;
  const reportStops = createStopReporter(ctx, client, services);
  const wait = { see: `tscluster stack ps ${stack}`, limit: timeLimit(ctx, timeout ?? 600e9 + graceMs * 1e6) };
  const namespace = volumes ? spellForImage(stack) : undefined;
  if (removals.length === 0 && !before?.unreached.length) {
    // A plain `stack rm` leaves images. A mistyped `Shop` must not find those of `shop`.
    if (namespace === stack && (await removeImages(ctx, stack, { ...wait, pollMs }))) return;
    ctx.stderr.write(`${describeNotFound(stack, `Nothing found in stack: ${stack}`)}\n`);
    ctx.fail(1);
    return;
  }
  const carryOut = async ({ kind, name, remove }: Removal): Promise<void> => {
    ctx.stdout.write(`Removing ${kind} ${name}\n`);
    let noticeAt = kind === 'volume' ? ctx.clock.monotonic() + noticeMs : Number.POSITIVE_INFINITY;
    const onRetry = async (): Promise<void> => {
      await reportStops();
      if (ctx.clock.monotonic() < noticeAt || (await mayRun(client, services))) return;
      ctx.stderr.write(`Waiting until no backup, export or container uses volume ${name}\n`);
      noticeAt = Number.POSITIVE_INFINITY;
    };
    try {
      // Networks and volumes stay until the last task of the removed services has stopped, and a
      // volume until its backup has ended.
      const limit = timeout === undefined && !waits ? timeLimit(ctx, detachedTimeout) : wait.limit;
      await retryWhile(ctx, 'in_use_by_task', { ...wait, limit, onRetry }, remove);
    } catch (error) {
      if (error instanceof WaitEnded) throw error;
      ctx.stderr.write(`Failed to remove ${kind} ${name}: ${describeError(error)}\n`);
      ctx.fail(1);
    }
  };
  for (const removal of removals) await carryOut(removal);
  if (!waits) return;
  await waitUntil(ctx, { ...wait, pollMs }, async () => {
    if (!(await mayRun(client, services))) return true;
    await reportStops();
    return false;
  });
  if (before === undefined || namespace === undefined) return;
  // A node may have come back meanwhile. And a task that first writes to an anonymous volume as it
  // stops gives the stack one more.
  const after = await findStackVolumes(client, subject, await listUnendedTasks(client, services));
  for (const name of after.own) if (!before.own.includes(name)) await carryOut(toRemoval(name));
  await reportLeftVolumes(ctx, stack, after, before.own);
  await removeImages(ctx, namespace, { ...wait, pollMs });
}

/**
 * Fails the command for the volumes on silent nodes, and warns of those that are not the stack's.
 * The removal of those in `tried` has reported its own failure.
 */
async function reportLeftVolumes(
  ctx: Context,
  stack: string,
  { unreached, staying }: StackVolumes,
  tried: readonly string[],
): Promise<void> {
  const others = staying.filter(({ Name }) => !tried.includes(Name));
  printWarnings(ctx, { Warnings: await explainStaying(await ctx.client(), stack, others) });
  for (const { name, node } of unreached.filter((volume) => !tried.includes(volume.name))) {
    const advice = `Repeat this command when the node is back. If it is gone for good, run "tscluster volume rm --force ${name}"`;
    ctx.stderr.write(`Failed to remove volume ${name}: it is left on ${node}, which does not answer. ${advice}\n`);
    ctx.fail(1);
  }
}

/** Makes a function that names the tasks of these removed services which are slow to stop. */
function createStopReporter(ctx: Context, client: Client, services: readonly ApiService[]): () => Promise<void> {
  const stops = new SlowStops(ctx, services);
  return async () => {
    // This is only a hint, so a failure to get it must not end the wait.
    const tasks = await listLeftTasks(client, services).catch(() => []);
    const { lines } = await stops.report(tasks);
    for (const line of lines) ctx.stderr.write(`${line}\n`);
  };
}

async function find(client: Client, stack: string, services: readonly ApiService[]): Promise<Removal[]> {
  const filters = { label: [`${stackLabel}=${stack}`] };
  const [networks, secrets, configs] = await Promise.all([
    client.networks.list(filters),
    client.secrets.list(filters),
    client.configs.list(filters),
  ]);
  const byName = (a: Removal, b: Removal) => (a.name < b.name ? -1 : 1);
  return [
    ...groupForRequests(services.toSorted((a, b) => (a.Spec.Name < b.Spec.Name ? -1 : 1))).flatMap((group) =>
      listServiceRemovals(client, group),
    ),
    ...secrets
      .map(({ ID, Spec }): Removal => ({ kind: 'secret', name: Spec.Name, remove: () => client.secrets.remove(ID) }))
      .sort(byName),
    ...configs
      .map(({ ID, Spec }): Removal => ({ kind: 'config', name: Spec.Name, remove: () => client.configs.remove(ID) }))
      .sort(byName),
    ...networks
      .map(({ Id, Name }): Removal => ({ kind: 'network', name: Name, remove: () => client.networks.remove(Id) }))
      .sort(byName),
  ];
}

/** Makes the removals of a group of services. The first that is carried out removes them all. */
function listServiceRemovals(client: Client, group: readonly ApiService[]): readonly Removal[] {
  const ids = group.map(({ ID }) => ID);
  let areRemoved: Promise<true | undefined> | undefined;
  const remove = async (id: string): Promise<void> => {
    // A removal may be repeated, so a lost answer is no reason to give up.
    areRemoved ??= tryTogether(ids, (all) => client.services.removeAll(all).then(() => true as const)).catch(
      () => undefined,
    );
    if (await areRemoved) return;
    await client.services.remove(id).catch((error: unknown) => {
      // The group's request may have removed this service before it failed.
      if (!isKind(error, 'not_found')) throw error;
    });
  };
  return group.map(({ ID, Spec }) => ({ kind: 'service', name: Spec.Name, remove: () => remove(ID) }));
}

/** Lists the tasks of removed services, which filters by service or label no longer find. */
async function listLeftTasks(client: Client, services: readonly ApiService[]): Promise<readonly ApiTask[]> {
  const ids = new Set(services.map(({ ID }) => ID));
  const prefixes = services.map(({ Spec }) => `${Spec.Name}.`);
  return (await inParts(prefixes, (name) => client.tasks.list({ name }))).filter(({ ServiceID }) => ids.has(ServiceID));
}

/** Lists the tasks of these removed services that have yet to end, with their nodes. */
async function listUnendedTasks(client: Client, services: readonly ApiService[]): Promise<readonly UnendedTask[]> {
  const tasks = (await listLeftTasks(client, services)).filter((task) => !isTerminal(readTask(task).status.state));
  const nodes = new Map((await listNodesOf(client, tasks)).map((node) => [node.ID, node]));
  return tasks.map((task) => ({ task, node: nodes.get(task.NodeID ?? '') }));
}

/** Whether a task of these removed services has yet to end, on a node that is not down. */
async function mayRun(client: Client, services: readonly ApiService[]): Promise<boolean> {
  const unended = await listUnendedTasks(client, services);
  return unended.some(({ task, node }) => !isLost(readTask(task), node && readNode(node)));
}
