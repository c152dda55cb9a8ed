/** Reads what one look of a wait needs, in round trips whose number does not grow with the wait. */

import type { ApiNode, ApiService, ApiTask, Client } from '../../../client/index.ts';
import { inParts } from '../../../client/request.ts';
import { isKind } from '../../../lib/errors.ts';
import { hasRestartLimit } from '../../../tasks/outcome.ts';
import { acceptsOldCode, type Outcome } from './outcome.ts';

export interface Reading {
  readonly service: ApiService;
  readonly tasks: readonly ApiTask[];
  /** The nodes of `tasks`. */
  readonly nodes: readonly ApiNode[];
}

/**
 * Reads the services with their tasks. The result lacks a service that has changed between the
 * requests, which the next look reads again.
 */
export async function readServices(
  client: Client,
  open: readonly Outcome[],
): Promise<ReadonlyMap<Outcome, Reading | 'removed'>> {
  const found = await findServices(client, open);
  const readings = new Map<Outcome, Reading | 'removed'>();
  for (const one of open) if (!found.has(one)) readings.set(one, 'removed');
  const tasks = await listTasks(client, found).catch(ignoreRemoved);
  if (tasks === undefined) return readings;
  // A task that has failed since the status was read would be in neither count. The services that
  // wait have to know of that failure too.
  const hasLimit = ({ ServiceStatus, Spec }: ApiService): boolean =>
    ServiceStatus !== undefined && hasRestartLimit(Spec);
  const mayFail = [...found.values()].some(hasLimit);
  const stale = [...found].filter(([, one]) => hasLimit(one) || (mayFail && one.ServiceStatus?.Held !== undefined));
  const again = new Set(stale.map(([one]) => one));
  const [nodes, latest] = await Promise.all([listNodesOf(client, tasks), findServices(client, [...again])]);
  const nodeById = new Map(nodes.map((node) => [node.ID, node]));
  const tasksByService = Map.groupBy(tasks, ({ ServiceID }) => ServiceID);
  for (const [one, first] of found) {
    const service = again.has(one) ? latest.get(one) : first;
    if (service?.Version.Index !== first.Version.Index) continue;
    const own = tasksByService.get(service.ID) ?? [];
    const nodeIds = new Set(own.map(({ NodeID = '' }) => NodeID));
    readings.set(one, { service, tasks: own, nodes: [...nodeIds].flatMap((id) => nodeById.get(id) ?? []) });
  }
  return readings;
}

/** Lists the nodes that these tasks are on. */
export function listNodesOf(client: Client, tasks: readonly ApiTask[]): Promise<ApiNode[]> {
  const ids = tasks.flatMap(({ NodeID }) => NodeID || []);
  return inParts(ids, (id) => client.nodes.list({ id }));
}

export function withStatus(client: Client, ref: string): Promise<ApiService> {
  return client.services.inspect(ref, { status: true });
}

/** Reads the services with their status. Leaves out those that were removed. */
async function findServices(client: Client, open: readonly Outcome[]): Promise<ReadonlyMap<Outcome, ApiService>> {
  const listed = open.length > 1 ? await listServices(client, open) : [];
  const byRef = new Map(listed.flatMap((one) => [[one.Spec.Name, one] as const, [one.ID, one] as const]));
  const pairs = open.map(async (one) => {
    // A list finds neither the beginning of an id, nor a new service that has taken the name.
    const service = byRef.get(one.target.ref) ?? (await withStatus(client, one.target.ref).catch(ignoreRemoved));
    return service === undefined ? [] : [[one, service] as const];
  });
  return new Map((await Promise.all(pairs)).flat());
}

/** Lists by id where that is known, because a name also selects the names that begin with it. */
async function listServices(client: Client, open: readonly Outcome[]): Promise<readonly ApiService[]> {
  const getId = ({ service, target }: Outcome): string | undefined => (service ?? target.before)?.ID;
  const ids = open.flatMap((one) => getId(one) ?? []);
  const names = open.flatMap((one) => (getId(one) === undefined ? one.target.ref : []));
  const lists = await Promise.all([
    inParts(ids, (id) => client.services.list({ id }, { status: true })),
    inParts(names, (name) => client.services.list({ name }, { status: true })),
  ]);
  return lists.flat();
}

/** Lists the tasks that count for each service. Errors: `not_found` if a service is gone by now. */
async function listTasks(client: Client, found: ReadonlyMap<Outcome, ApiService>): Promise<readonly ApiTask[]> {
  const groups = Map.groupBy([...found], ([{ target }, one]) =>
    acceptsOldCode(target, one) || one.Stopped ? 'all' : 'new',
  );
  const lists = [...groups].map(([versions, group]) =>
    inParts(
      group.map(([, { ID }]) => ID),
      (service) => client.tasks.list({ service, ...(versions === 'new' && { '_up-to-date': ['true'] }) }),
    ),
  );
  return (await Promise.all(lists)).flat();
}

function ignoreRemoved(error: unknown): undefined {
  if (!isKind(error, 'not_found')) throw error;
}
