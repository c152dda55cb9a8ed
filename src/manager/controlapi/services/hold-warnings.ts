/** What a command other than a deploy says about held code that it keeps or releases. */
import type { Service } from '../../../model/objects.ts';
import { isStopped } from '../../../model/services/stopped.ts';
import { imageWithoutDigest } from '../../../model/values/image-reference.ts';
import type { ClusterView } from '../../../model/view.ts';
import { sameStack } from '../../../tasks/releases/change.ts';
import { listDownstream, listRequiredMigrations } from '../../../tasks/releases/dependencies.ts';
import { getHold } from '../../../tasks/releases/hold.ts';
import { isCancelled, isRetried } from '../../../tasks/releases/migration.ts';
import { findReleaseWait, isInterrupted } from '../../../tasks/releases/order.ts';
import { adviseRollback } from '../../../tasks/releases/rollback-advice.ts';
import type { Transaction } from '../../store/port.ts';

/**
 * Warns of held code that a write keeps held or releases, by comparing the holds before and after
 * the write. Only `written` and their dependants in the same stacks are compared, because a limited
 * access must not hear of other stacks.
 */
export function warnOfHolds(before: ClusterView, tx: Transaction, written: readonly Service[]): string[] {
  const reached = written.flatMap((one) => listDownstream(tx, one.spec.Name).filter((other) => sameStack(one, other)));
  return [...new Set(reached)].flatMap((service) => {
    if (getHold(tx, service) === undefined) return [];
    const earlier = before.get('service', service.id);
    if (earlier === undefined || isStopped(service) || isCancelled(tx, service)) return [];
    return describeChange(before, earlier, tx, service) ?? [];
  });
}

/**
 * Names a required migration that has failed and is being retried. Under a job's default restart
 * policy, such a migration never fails for good.
 */
function describeRetries(view: ClusterView, service: Service): string | undefined {
  const job = listRequiredMigrations(view, service).find((one) => isRetried(view, one));
  return job && `service ${job.spec.Name} has to complete first, but has failed so far`;
}

function describeChange(before: ClusterView, earlier: Service, tx: Transaction, service: Service): string | undefined {
  const { Name, TaskTemplate } = service.spec;
  const { Image } = TaskTemplate.ContainerSpec;
  const code = `the held update of ${Name} (${imageWithoutDigest(Image)})`;
  const wait = findReleaseWait(tx, service, tx.now);
  const failure = wait?.hasFailed === false ? describeRetries(tx, service) : wait?.text;
  if (failure !== undefined) {
    if (service.specVersion === earlier.specVersion) return undefined;
    const effect = isStopped(earlier) ? `${code} does not start` : `this change does not reach the tasks of ${Name}`;
    const [back] = adviseRollback(tx, service, tx.now);
    return `${effect}: ${failure}. Deploy a fix${back === undefined ? '' : `, or roll back with "${back.run}"`}`;
  }
  const hold = getHold(before, earlier);
  // A changed image needs no warning, because the user has named the new image.
  if (hold === undefined || earlier.spec.TaskTemplate.ContainerSpec.Image !== Image) return undefined;
  const waited = findReleaseWait(before, earlier, tx.now);
  const wasStuck = isStopped(earlier) ? isInterrupted(before, earlier) : waited?.hasFailed === true;
  if (wait === undefined) return wasStuck || waited !== undefined ? `this releases ${code}` : undefined;
  return wasStuck ? `this releases ${code}, but ${wait.text}` : undefined;
}
