/**
 * What HAProxy should have, and the commands that lead there from what it has. All text in here has
 * passed `readers.ts`. Pure.
 */
import { createHash } from 'node:crypto';
import type { NetworkState, TaskRecord } from '../../../model/network.ts';
import {
  type AnswerCounts,
  answerCounts,
  type RouteAnswers,
  type SiteRecord,
  type SiteRoute,
  statusClasses,
} from '../../../model/proxy.ts';
import { contains, parseBlock } from '../../../model/values/ip.ts';
import { backendNames, type MapName, mapNames, pathsIn, type RouteRow, routeFields, unset } from './config.ts';

type Rows = ReadonlyMap<string, string>;
export type Maps = Readonly<Record<MapName, Rows>>;

export interface Plan {
  readonly maps: Maps;
  /** By `BACKEND/NAME`: address and options. The name changes with them. */
  readonly servers: Rows;
}

export interface ObservedServer {
  readonly isEnabled: boolean;
  readonly sessions: number;
  /** Since it was enabled or disabled. */
  readonly seconds: number;
}

export interface Observed {
  readonly maps: Maps;
  readonly servers: ReadonlyMap<string, ObservedServer>;
}

/** By backend, since HAProxy started. */
export type Counts = ReadonlyMap<string, AnswerCounts>;

export const nothingObserved: Observed = {
  maps: { trusted: new Map(), challenges: new Map(), routes: new Map() },
  servers: new Map(),
};

/** A request between two tries still refers to its server, though it is not among its sessions. */
const deleteAfterSeconds = 120;

export function digest(text: string): string {
  return createHash('sha256').update(text).digest('hex');
}

/** A route keeps its backend while it keeps its target. One row switches it to another. */
export function planOf(state: NetworkState, observed: Observed, counts: Counts): Plan {
  const sites = [...(state.sites?.values() ?? [])];
  const tasksOf = new Map(sites.flatMap((site) => site.routes.map(({ serviceId }) => [serviceId, [] as TaskRecord[]])));
  for (const task of state.tasks.values())
    if (task.active && isOnItsNode(task, state)) tasksOf.get(task.serviceId)?.push(task);
  const free = freeBackends(observed);
  const routes = new Map<string, string>();
  const servers = new Map<string, string>();
  for (const { key, route } of routesIn(sites)) {
    const old = rowAt(observed.maps.routes, key);
    const target = targetOf(route);
    const backend = old?.target === target ? old.backend : (free.shift() ?? old?.backend);
    // The next round finds the backends of the routes that this one removes.
    if (backend === undefined) continue;
    const counted = backend === old?.backend ? old.counted : countText(counts.get(backend));
    const row: RouteRow = { backend, target, counted, ...rulesOf(route, state) };
    routes.set(key, routeFields.map((name) => row[name]).join('|'));
    for (const { taskId, gateway } of route.port === undefined ? [] : (tasksOf.get(route.serviceId) ?? [])) {
      // Idle connections end before common servers close them, which would fail a POST.
      const options = `weight 1 pool-max-conn 256 pool-purge-delay 500ms${route.protocol === 'h2c' ? ' proto h2' : ''}`;
      const address = `${gateway}:${route.port}`;
      servers.set(`${backend}/${taskId}:${address}:${route.protocol}`, `${address} ${options}`);
    }
  }
  const { blocks = [], proxyProtocol = false } = state.trust ?? {};
  const trusted = new Map(blocks.map((block) => [block, proxyProtocol ? 'proxy' : 'headers']));
  const challenges = new Map(sites.flatMap(({ host, thumbprint }) => (thumbprint ? [[host, thumbprint]] : [])));
  return { maps: { trusted, challenges, routes }, servers };
}

/** Only then does `planOf` use the counts, which are long to read. */
export function needsBackend({ sites }: NetworkState, { maps }: Observed): boolean {
  const routes = routesIn([...(sites?.values() ?? [])]);
  return routes.some(({ key, route }) => rowAt(maps.routes, key)?.target !== targetOf(route));
}

/** Longest first, so that `/` never serves for a moment what `/admin` is about to guard. */
function routesIn(sites: readonly SiteRecord[]) {
  const all = sites.flatMap(({ host, routes }) => routes.map((route) => ({ key: `${host}${route.path}/`, route })));
  return all.toSorted((a, b) => precedence(b.key) - precedence(a.key));
}

function precedence(key: string): number {
  return key.length + (key.startsWith('*') ? 0 : 1_000);
}

function targetOf({ serviceId, port = 0, protocol }: SiteRoute): string {
  return `${serviceId}:${port}:${protocol}`;
}

function rulesOf({ path, strip, redirect, secure, credentials }: SiteRoute, { sites }: NetworkState) {
  const schemeOf = (isSecure: boolean) => (isSecure ? 'https' : 'http');
  const isTargetSecure = sites?.get(redirect ?? '')?.routes[0]?.secure ?? secure;
  const password = credentials ? digest(credentials).toUpperCase() : 'closed';
  return {
    scheme: schemeOf(secure),
    strip: strip ? `${path.split('/').length - 1}` : unset,
    redirect: redirect === undefined ? unset : `${schemeOf(isTargetSecure)}://${redirect}`,
    password: credentials === undefined ? unset : password,
  };
}

/** Packets to an address outside the nodes' subnets would take the host's default route. */
function isOnItsNode({ nodeId, gateway }: TaskRecord, { self, peers }: NetworkState): boolean {
  return gateway !== undefined && has(nodeId === self?.nodeId ? self : peers.get(nodeId), gateway);
}

function has(node: { readonly gatewaySubnet: string } | undefined, address: string): boolean {
  const block = parseBlock(node?.gatewaySubnet ?? '');
  return block !== undefined && contains(block, address);
}

/** Those that still have servers come last: a request may be under way there. */
function freeBackends({ maps, servers }: Observed): string[] {
  const used = new Set([...maps.routes.keys()].map((key) => rowAt(maps.routes, key)?.backend));
  const draining = new Set([...servers.keys()].map((name) => name.split('/')[0]));
  const free = backendNames.filter((name) => !used.has(name));
  return free.toSorted((a, b) => Number(draining.has(a)) - Number(draining.has(b)));
}

function rowAt(routes: Rows, key: string): RouteRow | undefined {
  const values = routes.get(key)?.split('|');
  return values && (Object.fromEntries(routeFields.map((name, at) => [name, values[at] ?? unset])) as RouteRow);
}

function countText(counts: AnswerCounts | undefined): string {
  return statusClasses.map((name) => counts?.[name] ?? 0).join(',');
}

/** Leaves out what a backend has counted for earlier routes. */
export function answersOf(routes: Rows, counts: Counts): RouteAnswers {
  const of = (key: string) => {
    const { backend = '', counted = '' } = rowAt(routes, key) ?? {};
    const earlier = counted.split(',').map(Number);
    return answerCounts((name, at) => Math.max(0, (counts.get(backend)?.[name] ?? 0) - (earlier[at] || 0)));
  };
  return Object.fromEntries([...routes.keys()].map((key) => [key.slice(0, -1), of(key)]));
}

/** New servers come before the rows that lead to them, and old ones leave last. */
export function changes(plan: Plan, observed: Observed, dir: string): readonly string[] {
  const coming = [...plan.servers].flatMap(([name, options]) => [
    ...(observed.servers.has(name) ? [] : [`add server ${name} ${options}`]),
    ...(observed.servers.get(name)?.isEnabled ? [] : [`enable server ${name}`]),
  ]);
  const rows = mapNames.flatMap((name) => rowChanges(pathsIn(dir).map(name), plan.maps[name], observed.maps[name]));
  const leaving = [...observed.servers].filter(([name, { isEnabled }]) => isEnabled && !plan.servers.has(name));
  return [...coming, ...rows, ...leaving.map(([name]) => `disable server ${name}`)];
}

function rowChanges(path: string, wanted: Rows, observed: Rows): readonly string[] {
  const changed = [...wanted].filter(([key, value]) => observed.get(key) !== value);
  const gone = [...observed.keys()].filter((key) => !wanted.has(key));
  return [
    ...changed.map(([key, value]) => `${observed.has(key) ? 'set' : 'add'} map ${path} ${key} ${value}`),
    ...gone.toSorted((a, b) => precedence(a) - precedence(b)).map((key) => `del map ${path} ${key}`),
  ];
}

/** A disabled server keeps its sessions until its task ends, or its node is down or gone. */
export function cleanUp({ self, peers }: NetworkState, { servers }: Observed): readonly string[] {
  const alive = [self, ...[...peers.values()].filter(({ down }) => down !== true)];
  return [...servers].flatMap(([name, { isEnabled, sessions, seconds }]) => {
    if (isEnabled) return [];
    if (sessions === 0) return seconds < deleteAfterSeconds ? [] : `del server ${name}`;
    const [, address = ''] = name.split(':');
    return alive.some((node) => has(node, address)) ? [] : `shutdown sessions server ${name}`;
  });
}
