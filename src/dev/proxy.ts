/** Replaces HAProxy in `tscluster dev`: it serves routes as plain HTTP, with the pages of tasks. */

import type { IncomingMessage, ServerResponse } from 'node:http';
import type { NetworkState } from '../model/networks/network.ts';
import {
  type AnswerCounts,
  answerCounts,
  credentialsOf,
  defaultErrorPage,
  ignoresCase,
  type RouteAnswers,
  type SiteRoute,
} from '../model/routes/proxy.ts';
import { splitRedirect } from '../model/routes/redirect.ts';
import { contains, parseBlock } from '../model/values/ip.ts';
import { answerFor, type PageOwner } from './page.ts';
import { Visits } from './visits.ts';

/**
 * The port of routes, since only root may listen on port 80. If another program has this port, any
 * free port is used.
 */
export const usualRoutePort = 8880;

export interface Exchange {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  /** Returns the pages of those tasks that can be reached. */
  readonly pagesOf: (taskIds: readonly string[]) => readonly PageOwner[];
}

/**
 * Chooses among the routes of one host: the longest that matches, unless a longer one that
 * ignores case matches too.
 */
function chooseRoute(routes: readonly SiteRoute[], asked: string): SiteRoute | undefined {
  const matching = routes.filter((route) =>
    ignoresCase(route, routes)
      ? asked.toLowerCase().startsWith(`${route.path.toLowerCase()}/`)
      : asked.startsWith(`${route.path}/`),
  );
  const isExact = ({ path }: SiteRoute): number => Number(asked.startsWith(path));
  return matching.toSorted((a, b) => b.path.length - a.path.length || isExact(b) - isExact(a))[0];
}

function sendErrorPage({ page }: SiteRoute, response: ServerResponse): void {
  response.writeHead(503, { 'content-type': 'text/html; charset=utf-8', 'cache-control': 'no-store' });
  response.end(page === undefined ? defaultErrorPage : Buffer.from(page, 'base64'));
}

/** Returns where the route redirects a request for `asked`, if it is a redirect. */
function findLocation(route: SiteRoute, asked: string, port: number | undefined): string | undefined {
  const redirect = route.location ?? route.redirect;
  if (redirect === undefined) return undefined;
  const { host, path, url } = splitRedirect(redirect);
  return url ?? `http://${host}:${port}${path === undefined ? asked : path + asked.slice(route.path.length)}`;
}

export class DevProxy {
  readonly #state: () => NetworkState;
  readonly #now: () => number;
  /**
   * The answers of each route. A route that has changed is another object, so its counts begin
   * anew.
   */
  readonly #counts = new WeakMap<SiteRoute, AnswerCounts>();
  /** By route and client. */
  readonly #visits = new WeakMap<SiteRoute, Map<string, Visits>>();

  constructor(state: () => NetworkState, now: () => number) {
    this.#state = state;
    this.#now = now;
  }

  /** Answers the request. Returns false if this node has no route for it. */
  answer(exchange: Exchange): boolean {
    const { headers, url = '/' } = exchange.request;
    const host = (headers.host ?? '').toLowerCase().replace(/\.?(:\d+)?$/, '');
    const chooseOn = (name: string) =>
      chooseRoute(this.#state().sites?.get(name)?.routes ?? [], `${url.split('?')[0]}/`);
    const route = chooseOn(host) ?? chooseOn(host.replace(/^[^.]+/, '*'));
    if (route === undefined) return false;
    const before = this.#countsOf(route);
    this.#serve(route, before['2xx'], exchange);
    const statusClass = `${Math.floor(exchange.response.statusCode / 100)}xx`;
    const after = answerCounts((name) => before[name] + Number(name === statusClass));
    this.#counts.set(route, after);
    return true;
  }

  answers(): RouteAnswers {
    const sites = [...(this.#state().sites?.values() ?? [])];
    return Object.fromEntries(
      sites.flatMap(({ host, routes }) => routes.map((route) => [host + route.path, this.#countsOf(route)])),
    );
  }

  #countsOf(route: SiteRoute): AnswerCounts {
    return this.#counts.get(route) ?? answerCounts(() => 0);
  }

  #getVisits(route: SiteRoute, client: string): Visits {
    const byClient = this.#visits.get(route) ?? new Map<string, Visits>();
    const visits = byClient.get(client) ?? new Visits();
    this.#visits.set(route, byClient.set(client, visits));
    return visits;
  }

  #serve(route: SiteRoute, turn: number, { request, response, pagesOf }: Exchange): void {
    const { url = '/', headers, socket } = request;
    for (const [name, value] of Object.entries(route.headers ?? {}))
      if (value !== '' && name !== 'Strict-Transport-Security')
        response.setHeader(name, Buffer.from(value).toString('latin1'));
    const allowed = route.guard?.allow.flatMap((text) => parseBlock(text) ?? []);
    const client = (socket.remoteAddress ?? '').replace(/^::ffff:/, '');
    if (allowed?.some((block) => contains(block, client)) === false)
      return void response.writeHead(403).end('Your address may not use this route.\n');
    const credentials = credentialsOf(route);
    const location = findLocation(route, url, socket.localPort);
    if (location !== undefined)
      return void response.writeHead(308, { 'cache-control': 'no-cache', ...response.getHeaders(), location }).end();
    const visits = this.#getVisits(route, client);
    const waitSeconds = visits.admit(this.#now(), route.rate, headers.authorization !== undefined);
    if (waitSeconds > 0)
      return void response.writeHead(429, { 'retry-after': String(waitSeconds) }).end('Too many requests.\n');
    if (credentials !== undefined && !visits.logIn(credentials, headers.authorization))
      return void response.writeHead(401, { 'www-authenticate': 'Basic realm="Restricted"' }).end();
    const tasks = [...this.#state().tasks.values()].filter((task) => task.active && task.serviceId === route.serviceId);
    const pages = pagesOf(tasks.map(({ taskId }) => taskId));
    const page = pages[route.sticky ? 0 : turn % pages.length];
    if (page === undefined) return sendErrorPage(route, response);
    if (route.strip) request.url = url.slice(route.path.length).replace(/^\/*/, '/');
    answerFor(page, request, response);
  }
}
