/**
 * Deletes the versions of secrets and configs that nothing needs, and one-offs that have ended or
 * find no node. An object is deleted when two sweeps in a row find it unneeded, so a write that was
 * under way during the first sweep can still keep it.
 */

import type { TableName } from '../../model/objects.ts';
import { fileKinds, neededVersions } from '../../model/services/file-versions.ts';
import { isOneOff } from '../../model/services/one-off.ts';
import type { ChangeEvent, ClusterView } from '../../model/view.ts';
import { collectNeededFiles } from '../../releases/rollback/needed-files.ts';
import { mayRunOn } from '../../tasks/task.ts';
import { CommitLoop } from '../store/commit-loop.ts';
import { dropRevisions } from '../writes/revisions.ts';
import type { OrchestratorOptions } from './options.ts';

const sweepMs = 15_000;

/** An object that the sweeper deletes once nothing needs it. */
interface Candidate {
  readonly table: TableName;
  readonly id: string;
  readonly version: number;
  readonly isNeeded: boolean;
}

function earlierVersions(view: ClusterView, now: number): readonly Candidate[] {
  const found = fileKinds.flatMap((table) =>
    [...view.list(table)].flatMap(({ id, meta, replacedAt, isRemoved }) =>
      replacedAt === undefined ? [] : { table, id, version: meta.version, isRemoved },
    ),
  );
  const needed = found.length === 0 ? new Set() : neededVersions(view);
  const inUse = collectNeededFiles(view, found.some(({ isRemoved }) => isRemoved) ? view.list('service') : [], now);
  return found.map(({ isRemoved, ...one }) => ({ ...one, isNeeded: (isRemoved ? inUse : needed).has(one.id) }));
}

/**
 * Lists the one-offs. Each is needed while its task may run. That cannot last for ever, because a
 * node ends the task of a one-off that has no client.
 */
function oneOffs(view: ClusterView): readonly Candidate[] {
  return [...view.list('service')]
    .filter(({ spec }) => isOneOff(spec.Labels))
    .map(({ id, meta }) => {
      const isNeeded = [...view.tasksOfService(id)].some((task) => mayRunOn(task, view.get('node', task.nodeId)));
      return { table: 'service', id, version: meta.version, isNeeded };
    });
}

function makesCandidate({ table, after }: ChangeEvent): boolean {
  if (table === 'service') return after !== undefined && isOneOff(after.spec.Labels);
  return (table === 'secret' || table === 'config') && after?.replacedAt !== undefined;
}

export class SweeperLoop extends CommitLoop {
  readonly #options: OrchestratorOptions;
  #hasCandidates = false;
  /** The ids that the last sweep found unneeded. */
  #unneeded = new Set<string>();
  #isScheduled = false;

  constructor(options: OrchestratorOptions) {
    super({
      ...options,
      name: 'sweeper',
      doing: 'deleting what nothing needs',
      retryMs: sweepMs,
      record: (events) => {
        if (this.#hasCandidates || events.some(makesCandidate)) this.#schedule();
        return false;
      },
      run: () => this.#sweep(),
    });
    this.#options = options;
  }

  #schedule(): void {
    if (!this.#isScheduled) this.wakeAt(this.#options.clock.now() + sweepMs);
    this.#isScheduled = true;
  }

  async #sweep(): Promise<void> {
    const { view } = this.#options.store;
    const candidates = [...earlierVersions(view, this.#options.clock.now()), ...oneOffs(view)];
    const unneeded = candidates.filter(({ isNeeded }) => !isNeeded);
    const due = unneeded.filter(({ id }) => this.#unneeded.has(id));
    this.#hasCandidates = candidates.length > 0;
    this.#unneeded = new Set(unneeded.map(({ id }) => id));
    this.#isScheduled = false;
    if (unneeded.length === 0) return;
    this.#schedule();
    await this.work([due], {
      write: (tx, { table, id, version }) => {
        if (tx.get(table, id)?.meta.version !== version) return;
        if (table === 'service') dropRevisions(tx, id);
        tx.remove(table, id);
      },
    });
  }
}
