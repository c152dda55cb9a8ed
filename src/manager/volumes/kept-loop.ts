/**
 * Creates the loop that keeps volumes whose writes were reported earlier. A report usually decides
 * at once, but a service can also come to keep them later: it is scaled down or loses a setting.
 */

import type { Task } from '../../model/objects.ts';
import type { ChangeEvent } from '../../model/view.ts';
import { isLive } from '../../tasks/task.ts';
import { listWrittenVolumes } from '../../volumes/kept.ts';
import { CommitLoop, type CommitLoopOptions, type Step } from '../store/commit-loop.ts';
import type { LeaderLoop, Transaction } from '../store/port.ts';
import { keepVolumes } from '../writes/kept-volumes.ts';

export function createKeptLoop(options: Pick<CommitLoopOptions, 'store' | 'clock' | 'log'>): LeaderLoop {
  const { view } = options.store;
  const serviceIds = new Set<string>();
  const markServices = () => {
    for (const { id } of view.list('service')) serviceIds.add(id);
    return [];
  };
  const mark = ({ table, before, after }: ChangeEvent) => {
    if (table === 'service' && before && after && before.spec !== after.spec) serviceIds.add(after.id);
    if (table === 'task' && before && before.desired !== after?.desired && before.status.container?.anonymousVolumes)
      serviceIds.add(before.serviceId);
  };
  function* steps(): Generator<Step<string>> {
    for (const id of [...serviceIds]) {
      serviceIds.delete(id);
      const tasks = [...view.tasksOfService(id)];
      loop.spend(tasks.length);
      yield tasks.filter(hasWritten).map((task) => task.id);
    }
  }
  const write = (tx: Transaction, taskId: string) => {
    const task = tx.get('task', taskId);
    if (task !== undefined && hasWritten(task)) keepVolumes(tx, task);
  };
  const again = (taskId: string) => serviceIds.add(view.get('task', taskId)?.serviceId ?? '');
  const loop: CommitLoop = new CommitLoop({
    ...options,
    name: 'kept volumes',
    doing: 'keeping anonymous volumes',
    record: (events) => {
      events.forEach(mark);
      return serviceIds.size > 0;
    },
    markAll: markServices,
    run: () => loop.work(steps(), { write, again }),
  });
  return loop;
}

function hasWritten(task: Task): boolean {
  return isLive(task) && listWrittenVolumes(task).length > 0;
}
