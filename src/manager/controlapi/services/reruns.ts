/**
 * A deploy runs its stack's unchanged jobs again, and its plan leaves those writes out. They matter
 * only beside a manager of 0.9.0, where nothing may wait: delete this file when `oldestPeer` rises.
 */

import { sameCode } from '../../../model/equal.ts';
import { assertMayWait, mayWait } from '../../../model/kinds.ts';
import type { PlanRequest } from '../../../model/messages/control.ts';
import type { Service } from '../../../model/objects.ts';
import { imageIn } from '../../../model/releases/image-pin.ts';
import { hasSchedule } from '../../../model/services/job.ts';
import type { ClusterView } from '../../../model/view.ts';
import { runsOnce } from '../../../releases/change.ts';
import { listDependencies } from '../../../releases/dependencies.ts';
import { listOpenChanges, noteChange } from '../../../releases/next.ts';
import { completionOf } from '../../../tasks/outcome.ts';
import { isJob } from '../../../tasks/slot.ts';
import type { Transaction } from '../../store/port.ts';

/**
 * Refuses a deploy in which such a job would wait, or new code would wait for one. `tx` has the
 * plan's writes, and `stored` has not. Errors: `failed_precondition`.
 */
export function checkReruns(stored: ClusterView, tx: Transaction, plan: PlanRequest): void {
  const { stack, services: planned, strays = [] } = plan;
  if (stack === undefined || planned === undefined || mayWait(tx)) return;
  const written = new Set(planned.map(({ spec }) => spec.Name));
  const runsAgain = (job: Service): boolean =>
    isJob(job) &&
    !hasSchedule(job.spec.Labels) &&
    !written.has(job.spec.Name) &&
    !strays.includes(job.spec.Name) &&
    (written.size > 0 || !imageIn(job.spec).includes('@')) &&
    completionOf(tx, job) === 'succeeded';
  const runsCode = (service: Service): boolean => {
    const before = stored.get('service', service.id)?.spec.TaskTemplate;
    return before === undefined || !sameCode(before, service.spec.TaskTemplate) || runsOnce(tx, service);
  };
  for (const service of tx.servicesOfStack(stack)) {
    const { spec } = service;
    const isRerun = runsAgain(service);
    if (!isRerun && !(written.has(spec.Name) && runsCode(service))) continue;
    const jobs = listDependencies(tx, service).flatMap((one) => (runsAgain(one.service) ? one.service : []));
    const write = { spec, records: {}, at: tx.now };
    const changes = isRerun ? listOpenChanges(tx, service, write, (_, { state }) => state === 'underway') : [];
    const after = [...jobs.map(noteChange), ...changes];
    if (after.length > 0) assertMayWait(tx, spec.Name, after);
  }
}
