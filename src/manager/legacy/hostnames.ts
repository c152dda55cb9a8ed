/** Gives a lasting hostname to the services that an earlier release has stored without one. */

import { warnOfSuspendingSpec } from '../../access/suspension.ts';
import { defined } from '../../lib/defined.ts';
import type { Service } from '../../model/objects.ts';
import { revisionsOf } from '../../model/releases/revisions.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { getDefaultHostname } from '../../tasks/name.ts';
import { hasContainer, isLive } from '../../tasks/task.ts';
import { addStableHostname, describeHostnameRisk, withHostname } from '../../volumes/checks/hostname-risk.ts';
import type { Store, Transaction } from '../store/port.ts';

/** Gives each service whose data depends on its hostname that of its last task. */
export async function adoptHostnames(store: Store): Promise<void> {
  const services = [...store.view.list('service')].filter(({ spec }) => describeHostnameRisk(spec) !== undefined);
  if (services.length > 0) await store.batch(services, (tx, { id }) => adopt(tx, tx.get('service', id)));
}

function adopt(tx: Transaction, service: Service | undefined): void {
  if (service === undefined) return;
  const tasks = [...tx.tasksOfService(service.id)].toSorted((one, other) => one.meta.createdAt - other.meta.createdAt);
  const started = tasks.filter(hasContainer);
  const last = started.findLast(isLive) ?? started.at(-1);
  const hostname = last && (last.spec.ContainerSpec.Hostname || getDefaultHostname(last.id));
  const named = (spec: ServiceSpec): ServiceSpec =>
    hostname === undefined || describeHostnameRisk(spec) === undefined
      ? addStableHostname(spec, undefined)
      : { ...spec, TaskTemplate: withHostname(spec.TaskTemplate, hostname) };
  const spec = named(service.spec);
  // On another stack's network a hostname needs a grant, or the access could change nothing.
  if (warnOfSuspendingSpec(tx, spec, tx.now).length > warnOfSuspendingSpec(tx, service.spec, tx.now).length) return;
  // A rollback must not take the name away again.
  const previousSpec = service.previousSpec && named(service.previousSpec);
  tx.update('service', { ...service, spec, ...defined({ previousSpec }) });
  for (const revision of revisionsOf(tx, service.id))
    tx.update('revision', { ...revision, spec: named(revision.spec) });
  // The last task has this name already. Once its spec says so, no update replaces it for that.
  const { Hostname = '' } = spec.TaskTemplate.ContainerSpec;
  for (const task of tasks.filter((one) => one === last || (isLive(one) && one.nodeId === '')))
    tx.update('task', { ...task, spec: withHostname(task.spec, Hostname) });
}
