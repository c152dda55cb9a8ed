/**
 * Finds by the store's indexes which objects a list's filters may select, so that a list of a few
 * objects does not cost more beside many. The caller still applies the filters to the result.
 */

import type { FastifyRequest } from 'fastify';
import type { Config, Secret, Service, TableName, Tables } from '../model/objects.ts';
import type { FileKind } from '../model/services/file-versions.ts';
import { stackLabel } from '../model/services/labels.ts';
import type { ClusterView } from '../model/view.ts';
import { parseSlot } from '../tasks/name.ts';
import { listCopies } from '../volumes/claims.ts';
import type { Filters } from './filters.ts';
import { listParam } from './query.ts';

/** A shorter beginning of an id would read much of the index, once for each value. */
const indexedIdLength = 12;

/** Finds the candidates for the filter `id`, which has beginnings of ids. */
export function findByIds<T extends TableName>(view: ClusterView, table: T, filters: Filters): Iterable<Tables[T]> {
  const prefixes = filters.get('id');
  if (prefixes.length === 0 || prefixes.some(({ length }) => length < indexedIdLength)) return view.list(table);
  const ids = prefixes.flatMap((prefix) => view.idsByPrefix(table, prefix, Number.POSITIVE_INFINITY));
  return sortByAge(ids.flatMap((id): readonly Tables[T][] => [view.get(table, id)].filter((one) => one !== undefined)));
}

export function findFiles(view: ClusterView, kind: FileKind, filters: Filters): Iterable<Secret | Config> {
  if (!filters.has('names')) return findByIds(view, kind, filters);
  return sortByAge(filters.get('names').flatMap((name) => view[`${kind}ByName`](name) ?? []));
}

/** Finds the services of the stack that the filter `label` names, if it names one. */
export function findStackServices(view: ClusterView, filters: Filters): Iterable<Service> | undefined {
  const stack = filters
    .get('label')
    .find((label) => label.startsWith(`${stackLabel}=`))
    ?.slice(stackLabel.length + 1);
  return stack ? view.servicesOfStack(stack) : undefined;
}

/**
 * Finds the services that use the secrets, configs or volumes which the request names. Returns
 * undefined if it names none.
 */
export function findUsers(view: ClusterView, request: FastifyRequest): Iterable<Service> | undefined {
  const [secrets = [], configs = [], volumes = []] = ['secrets', 'configs', 'volumes'].map((key) =>
    listParam(request, key),
  );
  if (secrets.length + configs.length + volumes.length === 0) return undefined;
  const listIds = (kind: FileKind, names: readonly string[]): readonly string[] =>
    [...new Set(names)].flatMap((name) => view.versionsOf(kind, name)).map(({ id }) => id);
  // The index does not know the names that a template gives.
  const slots = [...new Set(volumes)]
    .flatMap((name) => listCopies(view, name))
    .flatMap(({ claim }) => claim?.slots ?? []);
  return sortByAge([
    ...listIds('secret', secrets).flatMap((id) => [...view.servicesUsingSecret(id)]),
    ...listIds('config', configs).flatMap((id) => [...view.servicesUsingConfig(id)]),
    ...[...new Set(volumes)].flatMap((name) => [...view.servicesUsingVolume(name)]),
    ...slots.flatMap((slot) => view.serviceByName(parseSlot(slot).service) ?? []),
  ]);
}

/** Returns each object once, in the order of a whole list. */
function sortByAge<O extends Tables[TableName]>(objects: readonly O[]): readonly O[] {
  return [...new Set(objects)].sort((one, other) => one.meta.createdAt - other.meta.createdAt);
}
