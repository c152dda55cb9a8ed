/** Checks that keep a config usable while a route names it as its `error_page`. */

import { ClusterError, invalid } from '../../../lib/errors.ts';
import { findPage, readPage } from '../../../model/routes/error-page.ts';
import { type Route, routeAddress } from '../../../model/routes/route.ts';
import { routesOf } from '../../../model/routes/routing.ts';
import { listUsedSpecs } from '../../../model/services/next-spec.ts';
import type { ConfigSpec } from '../../../model/spec.ts';
import type { ClusterView } from '../../../model/view.ts';

/** Each route has its own copy, and all routes of a host have to fit into one message. */
const pagesOfHostMax = 64;

/**
 * Refuses the error pages of a service's `routes` that a proxy could not send. Those of its
 * `earlier` routes pass, so that a page never stops a rollback.
 */
export function checkErrorPages(view: ClusterView, routes: readonly Route[], earlier: readonly Route[]): void {
  const formatUse = (route: Route): string => `${routeAddress(route)} ${route.errorPage}`;
  const known = new Set(earlier.map(formatUse));
  for (const route of routes) {
    if (route.errorPage === undefined || known.has(formatUse(route))) continue;
    const { fault } = findPage(view, route.errorPage);
    if (fault !== undefined) throw invalid(`route ${routeAddress(route)}: config ${route.errorPage} ${fault}`);
    const present = [...view.servicesBy('host', route.host)].flatMap(({ spec }) => routesOf(spec));
    const withPage = [...present, ...routes].filter(({ host, errorPage }) => host === route.host && errorPage);
    if (new Set(withPage.map(routeAddress)).size > pagesOfHostMax)
      throw invalid(`route ${routeAddress(route)}: at most ${pagesOfHostMax} routes of a host may have an error_page`);
  }
}

/** Names a route whose error page is this config, if there is one. */
function findUser(view: ClusterView, name: string): string | undefined {
  for (const spec of [...view.list('service')].flatMap(listUsedSpecs)) {
    const route = routesOf(spec).find(({ errorPage }) => errorPage === name);
    if (route !== undefined) return `route ${routeAddress(route)} of service ${spec.Name}`;
  }
  return undefined;
}

export function checkErrorPageUpdate(view: ClusterView, next: ConfigSpec): void {
  const user = findUser(view, next.Name);
  const fault = user === undefined ? undefined : readPage(next).fault;
  if (fault !== undefined) throw invalid(`${user} has an error_page, whose config ${next.Name} ${fault}`);
}

export function checkErrorPageUnused(view: ClusterView, name: string): void {
  const user = findUser(view, name);
  if (user !== undefined) throw new ClusterError('failed_precondition', `config '${name}' is in use by ${user}`);
}
