/** The store of a limited access. It judges what would be stored, whichever method writes it. */
import { ClusterError } from '../../lib/errors.ts';
import { isLimited, type LimitedAccess, owns, ownsName } from '../../model/access.ts';
import { listAliases } from '../../model/aliases.ts';
import { networksOf } from '../../model/network.ts';
import type { Service, TableName, Tables } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { checkOpen, listBorrowed, listLimited, listWaysBack } from '../../tasks/access/closure.ts';
import {
  adviseOnNeeds,
  describeRefusal,
  listObjectNeeds,
  listServiceNeeds,
  type Need,
  nameNeeds,
  needImage,
  needOwnership,
} from '../../tasks/access/needs.ts';
import { usersByDigest } from '../../tasks/cluster-images.ts';
import { isLive } from '../../tasks/task.ts';
import { isUpToDate } from '../../tasks/up-to-date.ts';
import type { Draft, Store, Transaction } from './port.ts';

interface Write<T extends TableName> {
  readonly tx: Transaction;
  readonly access: LimitedAccess;
  /** Absent: a creation. */
  readonly before: Tables[T] | undefined;
  /** Absent: a removal. */
  readonly after: Draft<T> | undefined;
}

/** All other tables are refused. */
const checks: { readonly [T in TableName]?: (write: Write<T>) => void } = {
  service: checkService,
  revision: checkOwned,
  secret: (write) => checkObject('secret', write),
  config: (write) => checkObject('config', write),
  network(write) {
    // A removed service leaves its address to rest, also on a granted network.
    if (write.before?.spec !== write.after?.spec) checkObject('network', write);
  },
  image: checkImage,
};

/**
 * Finds the access by its id, because another may have taken its name. Errors: `unauthenticated`.
 */
export function requireLimited(view: ClusterView, accessId: string): LimitedAccess {
  const access = view.get('access', accessId);
  if (!isLimited(access)) throw new ClusterError('unauthenticated', 'this access to the cluster was removed');
  return access;
}

/** Errors: `permission_denied`, unless there are none. */
export function refuseNeeds(access: LimitedAccess, needs: readonly Need[]): void {
  if (needs.length > 0) throw new ClusterError('permission_denied', describeRefusal(access, needs));
}

export function guardStore(store: Store, accessId: string): Store {
  return {
    view: store.view,
    transact: (build, origin) => store.transact((tx) => build(guardTransaction(tx, accessId)), origin),
    batch: (items, build, origin) =>
      store.batch(items, (tx, item) => build(guardTransaction(tx, accessId), item), origin),
    subscribe: (handle) => store.subscribe(handle),
    snapshot: () => store.snapshot(),
  };
}

function guardTransaction(tx: Transaction, accessId: string): Transaction {
  const access = requireLimited(tx, accessId);
  let hasWritten = false;
  const check = <T extends TableName>(table: T, id: string, after?: Draft<T>): void => {
    // Only before the first write: between two, a secret's name may have no current version.
    if (!hasWritten) checkOpen(tx, access, tx.now);
    hasWritten = true;
    const checkTable = checks[table];
    if (checkTable === undefined) refuseNeeds(access, [{ what: `the table ${table}`, key: '' }]);
    else checkTable({ tx, access, before: tx.get(table, id), after });
  };
  const put = (verb: 'create' | 'update') => (table: TableName, draft: Draft<TableName>) => {
    check(table, draft.id, draft);
    if (table === 'service') tx[verb](table, freezeAliases(tx, access, draft as Draft<'service'>));
    else if (table === 'image') tx[verb](table, keepRepository(tx, access, draft as Draft<'image'>));
    else tx[verb](table, draft);
  };
  const remove = (table: TableName, id: string) => {
    check(table, id);
    tx.remove(table, id);
  };
  const writes: Readonly<Record<Exclude<keyof Transaction, keyof ClusterView | 'now'>, unknown>> = {
    create: put('create'),
    update: put('update'),
    remove,
  };
  return new Proxy(tx, {
    get(target, key) {
      const value: unknown = Reflect.get(Object.hasOwn(writes, key) ? writes : target, key);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
}

function checkOwned({ access, before, after }: Write<'service' | 'revision' | 'network' | 'secret' | 'config'>): void {
  for (const object of [before, after])
    if (object !== undefined) refuseNeeds(access, needOwnership(access.limit, object.spec));
}

function checkObject(kind: 'network' | 'secret' | 'config', write: Write<typeof kind>): void {
  const { access, after } = write;
  checkOwned(write);
  if (after !== undefined) refuseNeeds(access, listObjectNeeds(access.limit, kind, after.spec));
}

function checkService(write: Write<'service'>): void {
  const { tx, access, before, after } = write;
  checkOwned(write);
  if (after === undefined) return;
  refuseNeeds(access, listServiceNeeds(tx, access.limit, after.spec));
  if (before !== undefined && mayUpdate(tx, before, after)) checkWaysBack(tx, access, after);
  // Otherwise a preview could stop the deploys of production, by naming its image.
  for (const { name, limit } of listLimited(tx, tx.now)) {
    const [borrowed] = listBorrowed(tx, limit, after.spec);
    if (borrowed === undefined) continue;
    const isClosed = [...tx.list('service')].some(({ spec }) => listBorrowed(tx, limit, spec).length > 0);
    if (!isClosed) refuseNeeds(access, [{ what: `${borrowed}, because that would close access "${name}"`, key: '' }]);
  }
}

/** Whether an update may follow the write. A stop counts, so that its start is never refused. */
function mayUpdate(view: ClusterView, before: Service, after: Draft<'service'>): boolean {
  if (before.specVersion !== after.specVersion || before.stopped !== after.stopped) return true;
  if (after.updateStatus !== undefined && after.updateStatus.completedAt === undefined) return true;
  return [...view.tasksOfService(before.id)].some((task) => isLive(task) && !isUpToDate(task, before, view));
}

/** The leader rolls back with its own rights, and the access can make any update fail. */
function checkWaysBack(tx: Transaction, access: LimitedAccess, service: Draft<'service'>): void {
  const needs = listWaysBack(tx, service, tx.now).flatMap((spec) => [
    ...needOwnership(access.limit, spec),
    ...listServiceNeeds(tx, access.limit, spec),
  ]);
  if (needs.length === 0) return;
  throw new ClusterError(
    'permission_denied',
    `an automatic rollback could return ${service.spec.Name} to ${nameNeeds(needs)}, so first deploy it once without "failure_action: rollback". Access "${access.name}" may not use that. ${adviseOnNeeds(access, needs)}`,
  );
}

/** On the networks of others, lets only the aliases count that the service has there already. */
function freezeAliases(tx: Transaction, { limit }: LimitedAccess, draft: Draft<'service'>): Draft<'service'> {
  const before = tx.get('service', draft.id);
  const known = before?.admittedAliases ?? {};
  const ids = [draft, before ?? draft].flatMap(({ spec }) => networksOf(spec.TaskTemplate));
  const entries = [...Object.keys(known), ...ids]
    .flatMap((id) => tx.get('network', id) ?? [])
    .filter(({ spec }) => !owns(limit, spec))
    .map(({ id }) => [id, known[id] ?? (before === undefined ? [] : listAliases(before, id))] as const);
  const { admittedAliases: _, ...rest } = draft;
  return entries.length === 0 ? rest : { ...rest, admittedAliases: Object.fromEntries(entries) };
}

/** Two stacks may build the same image. It then stays listed under the other's repository. */
function keepRepository(tx: Transaction, { limit }: LimitedAccess, draft: Draft<'image'>): Draft<'image'> {
  const { repository } = tx.get('image', draft.id) ?? draft;
  return needImage(limit, repository).length === 0 ? draft : { ...draft, repository };
}

function checkImage({ tx, access, before, after }: Write<'image'>): void {
  if (after === undefined) return refuseNeeds(access, [{ what: 'the removal of images', key: '' }]);
  const earlier = before?.names ?? [];
  const names = [
    ...[...earlier, ...after.names].filter((name) => earlier.includes(name) !== after.names.includes(name)),
    ...(after.repository === before?.repository ? [] : [after.repository]),
    ...(after.standsFor ?? []).filter((tag) => !before?.standsFor?.includes(tag)).map(({ name }) => name),
  ];
  refuseNeeds(
    access,
    names.flatMap((name) => needImage(access.limit, name)),
  );
  // Nodes ask no registry for a pushed digest, and the push may lack their platform.
  if (
    before === undefined &&
    usersByDigest(tx)
      .get(after.id)
      ?.some((name) => !ownsName(access.limit, name))
  )
    refuseNeeds(access, [{ what: `the digest ${after.id}, which another stack pulls`, key: '' }]);
}
