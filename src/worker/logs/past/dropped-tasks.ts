/** The logs of tasks that the history has dropped, in files `SERVICE.DROPPED_AT.TASK.SLOT.BACK`. */
import { stat } from 'node:fs/promises';
import type { PastRead } from '../../../model/log-read.ts';
import type { AssignedTask, LogLine, LogQuery } from '../../../model/messages/assignment.ts';
import type { PastLogs } from '../../executor/port.ts';
import { findRotatedUntil, readFiles } from '../reader.ts';
import type { RotatedFiles } from '../stored-files.ts';
import type { TaskLog } from '../task-log.ts';
import { requestGroups } from './budget.ts';
import type { PastFolder } from './folder.ts';

type Owner = Pick<AssignedTask, 'id' | 'serviceId' | 'slot'>;

/** A task that this node still has. */
export interface PresentTask {
  readonly task: Owner;
  readonly log: Pick<TaskLog, 'files' | 'ended'>;
}

interface Found {
  readonly taskId: string;
  readonly slot: number;
  readonly files: RotatedFiles;
}

export class DroppedTasks implements PastLogs {
  readonly #folder: PastFolder;
  readonly #listPresent: () => readonly PresentTask[];
  #dropped = (): void => {};

  constructor(folder: PastFolder, listPresent: () => readonly PresentTask[]) {
    this.#folder = folder;
    this.#listPresent = listPresent;
  }

  /** Takes over the files of a closed log. It never throws: the task has to go in any case. */
  async keep({ id, serviceId, slot }: Owner, files: RotatedFiles): Promise<void> {
    const prefix = `${serviceId}.${this.#folder.clock.now()}.${id}.${slot}`;
    for (let back = 0; back < files.filesMax; back++) {
      const file = await stat(files.getPath(back)).catch(() => undefined);
      if (file !== undefined) await this.#folder.adopt(files.getPath(back), `${prefix}.${back}`);
    }
    this.#dropped();
  }

  onDropped(handle: () => void): void {
    this.#dropped = handle;
  }

  listServices(): readonly string[] {
    return this.#folder.listGroups().filter((group) => !Object.values<string>(requestGroups).includes(group));
  }

  async configure(retentionMs: number, removedServices: readonly string[]): Promise<void> {
    await this.#folder.removeGroups(removedServices);
    await this.#folder.setRetention(retentionMs);
  }

  clear(): Promise<void> {
    return this.#folder.clear();
  }

  async *read(read: PastRead, query: LogQuery, signal: AbortSignal): AsyncIterable<readonly LogLine[]> {
    for (const { taskId, slot, files } of this.#findDropped(read, query.since)) {
      if (signal.aborted) return;
      for await (const lines of readFiles(taskId, files, query, signal)) yield lines.map((line) => ({ ...line, slot }));
    }
  }

  async findWholeSince(read: PastRead, since: number): Promise<number> {
    const listed = this.#listPresent().flatMap(({ task, log }) => (read.listedIds.includes(task.id) ? log : []));
    let wholeSince = read.serviceId === undefined ? 0 : this.#folder.getWholeSince(read.serviceId);
    for (const { files } of [...listed, ...this.#findDropped(read, since)])
      wholeSince = Math.max(wholeSince, await findRotatedUntil(files));
    return wholeSince;
  }

  #findDropped({ serviceId, listedIds }: PastRead, since: number): readonly Found[] {
    if (serviceId === undefined) return [];
    const names = this.#folder.list(serviceId).flatMap(({ name, addedAt }) => (addedAt < since ? [] : name));
    const retained = [...Map.groupBy(names, (name) => name.slice(0, name.lastIndexOf('.')))].map(
      ([prefix, own]): Found => {
        const [, , taskId = '', slot] = prefix.split('.');
        const filesMax = 1 + Math.max(...own.map((name) => Number(/\.(\d{1,4})$/.exec(name)?.[1] ?? 0)));
        const getPath = (back: number): string => this.#folder.getPath(`${prefix}.${back}`);
        return { taskId, slot: Number(slot) || 0, files: { generation: 0, filesMax, getPath } };
      },
    );
    // Tasks that are still here count too, because the managers drop a task before its node has
    // removed it.
    const leaving = this.#listPresent().filter(
      ({ task, log }) => task.serviceId === serviceId && log.ended && !listedIds.includes(task.id),
    );
    return [...leaving.map(({ task, log }) => ({ taskId: task.id, slot: task.slot, files: log.files })), ...retained];
  }
}
