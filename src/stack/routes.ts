/** `x-routes` as a label. */
import { defined } from '../lib/defined.ts';
import { invalid } from '../lib/errors.ts';
import { asList, isRecord } from '../lib/record.ts';
import { checkRoutesApart, formatRoute, parseRoute, type Route, routeAddress, routeOfFields } from '../model/routes.ts';
import { routesOf } from '../model/routing.ts';
import { ownLabels } from '../model/service-labels.ts';
import type { Labels, ServiceSpec } from '../model/spec.ts';
import type { StackFile } from './document.ts';
import { at, PathError } from './location.ts';
import { type ConvertInput, scopedName } from './names.ts';

export function routeOfEntry(entry: unknown): Route {
  if (!isRecord(entry)) return parseRoute(String(entry));
  return routeOfFields(Object.entries(entry).map(([key, value]) => [key, String(value)]));
}

/** An entry whose variables are not replaced yet stands for itself. */
export function addressOfEntry(entry: unknown): string {
  try {
    return routeAddress(routeOfEntry(entry));
  } catch {
    return JSON.stringify(entry);
  }
}

/** An error that names a route, located at that route. Undefined: the file lacks it. */
export function atRoute({ services }: StackFile, { path, reason, cause }: PathError): PathError | undefined {
  const [section, key = ''] = path;
  const address = /^: route ([^\s:]+)/.exec(reason)?.[1];
  if (section !== 'services' || address === undefined) return undefined;
  const index = asList(services[key]?.['x-routes']).map(addressOfEntry).lastIndexOf(address);
  return index < 0 ? undefined : new PathError([section, key, 'x-routes', String(index)], reason, cause);
}

export function routeLabels(key: string, { file, stack }: ConvertInput): Labels {
  const service = file.services[key];
  const scoped = (name: string | undefined) => {
    if (name === undefined) return undefined;
    const secret = Object.hasOwn(file.secrets, name) ? file.secrets[name] : undefined;
    if (secret === undefined) throw invalid(`undefined secret "${name}": declare it under secrets`);
    return scopedName(stack, name, secret);
  };
  const routes = asList(service?.['x-routes']).map((entry, index) =>
    at(['x-routes', String(index)], () => {
      const route = routeOfEntry(entry);
      return formatRoute({
        ...route,
        ...defined({ certificate: scoped(route.certificate), auth: scoped(route.auth) }),
      });
    }),
  );
  const { name } = ownLabels.routes;
  if (routes.length === 0) return {};
  if (service?.deploy?.labels?.[name] !== undefined) throw invalid(`give either x-routes or the label ${name}`);
  return { [name]: routes.join(' ') };
}

export function checkStackRoutes(services: readonly { readonly key: string; readonly spec: ServiceSpec }[]): void {
  const routed = services.filter(({ spec }) => routesOf(spec).length > 0);
  for (const [index, { key, spec }] of routed.entries()) {
    for (const other of routed.slice(0, index))
      at(['services', key, 'x-routes'], () =>
        checkRoutesApart(routesOf(spec), routesOf(other.spec), `service ${other.key}`),
      );
  }
}
