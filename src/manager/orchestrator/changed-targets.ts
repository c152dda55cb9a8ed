/** Ends the record of a changed target once a task has opened it, and with it the nodes' checks. */

import { withChangedTargets } from '../../model/services/changed-targets.ts';
import type { ChangeEvent } from '../../model/view.ts';
import { listOpenedTargets } from '../../releases/target-verdict.ts';
import { CommitLoop, type Step } from '../store/commit-loop.ts';
import type { LeaderLoop, Transaction } from '../store/port.ts';
import type { OrchestratorOptions } from './options.ts';

export function createChangedTargetsLoop(options: OrchestratorOptions): LeaderLoop {
  const { store } = options;
  /** Ids of the services that have such records, and have to be looked at. */
  const marked = new Set<string>();

  function mark({ table, after }: ChangeEvent): void {
    const id = table === 'task' ? after?.serviceId : table === 'service' ? after?.id : undefined;
    if (id !== undefined && store.view.get('service', id)?.changedTargets !== undefined) marked.add(id);
  }

  function* findOpened(): Generator<Step<string>, void> {
    for (const id of [...marked]) {
      marked.delete(id);
      const service = store.view.get('service', id);
      yield service !== undefined && listOpenedTargets(store.view, service).length > 0 ? [id] : undefined;
    }
  }

  const loop: CommitLoop = new CommitLoop({
    ...options,
    name: 'changed targets',
    doing: 'noting the published ports that have opened',
    record: (events) => {
      events.forEach(mark);
      return marked.size > 0;
    },
    markAll: () => {
      for (const { id, changedTargets } of store.view.list('service')) if (changedTargets) marked.add(id);
      return [];
    },
    run: () => loop.work(findOpened(), { write: dropOpened, again: (id) => marked.add(id) }),
  });
  return loop;
}

function dropOpened(tx: Transaction, id: string): void {
  const service = tx.get('service', id);
  const opened = service === undefined ? [] : listOpenedTargets(tx, service);
  if (service === undefined || opened.length === 0) return;
  const rest = (service.changedTargets ?? []).filter((record) => !opened.includes(record));
  tx.update('service', withChangedTargets(service, rest));
}
