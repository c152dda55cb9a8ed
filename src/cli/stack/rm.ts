import type { Command } from 'commander';
import type { ApiService, ApiTask, ApiVolume, Client } from '../../client/index.ts';
import { inParts } from '../../client/request.ts';
import { isKind } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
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
import { declaresVolume, keepMountingSlots, mountsVolume } from '../volume/mounting-slots.ts';
import { retryWhile, timeLimit, timeoutOption, WaitEnded, waitUntil } from '../waiting.ts';
import { groupForRequests, tryTogether } from './many-services.ts';
import { removeImages } from './remove-images.ts';
import { listVolumesOf } from './volumes.ts';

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
  all: readonly string[],
): Promise<void> {
  const client = await ctx.client();
  const services = await client.services.list({ label: [`${stackLabel}=${stack}`] });
  const { own, reasonsToStay } = volumes
    ? await findVolumes(client, stack, services, all)
    : { own: [], reasonsToStay: [] };
  const removals = [...(await find(client, stack, services)), ...own];
  const waits = volumes || detach === false;
  const graceMs = waits ? Math.max(0, ...services.map(({ Spec }) => stopGraceMs(Spec.TaskTemplate))) : 0;
  const reportStops = createStopReporter(ctx, client, services);
  const wait = { see: `tscluster stack ps ${stack}`, limit: timeLimit(ctx, timeout ?? 600e9 + graceMs * 1e6) };
  const namespace = volumes ? spellForImage(stack) : undefined;
  if (removals.length === 0) {
    // A plain `stack rm` leaves images. A mistyped `Shop` must not find those of `shop`.
    if (namespace === stack && (await removeImages(ctx, stack, { ...wait, pollMs }))) return;
    ctx.stderr.write(`${describeNotFound(stack, `Nothing found in stack: ${stack}`)}\n`);
    ctx.fail(1);
    return;
  }
  const carryOut = async ({ kind, name, remove }: Removal): Promise<void> => {
    ctx.stdout.write(`Removing ${kind} ${name}\n`);
    try {
      // Networks and volumes stay until the last task of the removed services has stopped.
      const limit = timeout === undefined && !waits ? timeLimit(ctx, detachedTimeout) : wait.limit;
      await retryWhile(ctx, 'in_use_by_task', { ...wait, limit, onRetry: reportStops }, remove);
    } catch (error) {
      if (error instanceof WaitEnded) throw error;
      ctx.stderr.write(`Failed to remove ${kind} ${name}: ${describeError(error)}\n`);
      ctx.fail(1);
    }
  };
  for (const removal of removals) await carryOut(removal);
  printWarnings(ctx, { Warnings: reasonsToStay });
  if (!waits) return;
  await waitUntil(ctx, { ...wait, pollMs }, async () => {
    if (!(await mayRun(client, services))) return true;
    await reportStops();
    return false;
  });
  // A task that first writes to an anonymous volume as it stops gives the stack one more.
  for (const late of volumes ? (await findVolumes(client, stack, [])).own : [])
    if (!own.some(({ name }) => name === late.name)) await carryOut(late);
  if (namespace !== undefined) await removeImages(ctx, namespace, { ...wait, pollMs });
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

/**
 * Finds the volumes that have the stack's label, and describes the others that its services mount.
 * An import or another stack has made those other volumes, so they stay, and the next stack of this
 * name would start on their files. That does not hold for those of the stacks in `leaving`.
 */
async function findVolumes(
  client: Client,
  stack: string,
  services: readonly ApiService[],
  leaving: readonly string[] = [],
): Promise<{ own: readonly Removal[]; reasonsToStay: readonly string[] }> {
  const specs = services.map(({ Spec }) => Spec);
  const keptNames = services.flatMap(({ TsCluster }) => TsCluster?.KeptVolumes ?? []).map(({ Name }) => Name);
  const [labelled, all] = await Promise.all([
    client.volumes.list({ label: [`${stackLabel}=${stack}`] }),
    listVolumesOf(client, specs, keptNames),
  ]);
  // The next stack of this name would wait for a volume that was lost with a removed node.
  const lost = (all.Lost ?? []).filter(({ Name, Slots }) => services.some((one) => declaresVolume(one, Name, Slots)));
  const names = [...new Set([...(labelled.Volumes ?? []), ...lost].map(({ Name }) => Name))];
  const staying = (all.Volumes ?? []).filter(
    (volume) =>
      !names.includes(volume.Name) &&
      !leaving.includes(volume.Labels?.[stackLabel] ?? '') &&
      listUsers(volume, services).length > 0,
  );
  const sharing = await inParts(
    staying.map(({ Name }) => Name),
    (part) => client.services.listUsers('volume', part),
  );
  const others = sharing.filter(({ Spec }) => Spec.Labels[stackLabel] !== stack);
  const reasonsToStay = staying.map((volume) => {
    const users = listUsers(volume, others);
    const when = users.length === 0 ? '' : ` once it is no longer used by ${listed(users)}`;
    return `volume ${volume.Name} stays, because the stack has not created it. To delete it with its files${when}, run "tscluster volume rm ${volume.Name}"`;
  });
  return {
    own: names.map((name) => ({ kind: 'volume', name, remove: () => client.volumes.remove(name, {}) })),
    reasonsToStay,
  };
}

/** Lists the names of those services that mount the volume, in any of their slots. */
function listUsers({ Name, Status }: ApiVolume, services: readonly ApiService[]): readonly string[] {
  const slots = (Status?.Nodes ?? []).flatMap(({ Claim }) => Claim?.Slots ?? []);
  return services
    .filter((service) => mountsVolume(service, Name) || keepMountingSlots(slots, Name, [service]).length > 0)
    .map(({ Spec }) => Spec.Name);
}

/** Lists the tasks of removed services, which filters by service or label no longer find. */
async function listLeftTasks(client: Client, services: readonly ApiService[]): Promise<readonly ApiTask[]> {
  const ids = new Set(services.map(({ ID }) => ID));
  const prefixes = services.map(({ Spec }) => `${Spec.Name}.`);
  return (await inParts(prefixes, (name) => client.tasks.list({ name }))).filter(({ ServiceID }) => ids.has(ServiceID));
}

/** Whether a task of these removed services has yet to end, on a node that is not down. */
async function mayRun(client: Client, services: readonly ApiService[]): Promise<boolean> {
  const tasks = (await listLeftTasks(client, services)).filter((task) => !isTerminal(readTask(task).status.state));
  const nodes = new Map((await listNodesOf(client, tasks)).map((node) => [node.ID, readNode(node)]));
  return tasks.map(readTask).some((task) => !isLost(task, nodes.get(task.nodeId)));
}
