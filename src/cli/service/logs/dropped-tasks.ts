/**
 * Finds tasks that the history has dropped. Only their logs still name such tasks, so the search
 * reads the last line of each log. It goes by service, and so finds nothing that the access may not
 * read.
 */
import { Semaphore } from '../../../lib/semaphore.ts';
import type { Context } from '../../context.ts';
import { readDropped, type Target } from './lines.ts';

const readersMax = 8;
const searchLimitMs = 60_000;
/** The time limit of the search for a hint, which is not worth waiting for a silent node. */
const hintLimitMs = 2_000;

/** Finds a task by a name that logs print: `ID` or `web.1.ID`, with a whole or a short id. */
export async function findDroppedTask(ctx: Context, name: string): Promise<Target | undefined> {
  const [, serviceName, id] = /^(?:([^.]+)\..+\.)?([a-z0-9]{12,25})$/.exec(name) ?? [];
  if (id === undefined) return undefined;
  const services = await (await ctx.client()).services.list();
  const ids = services.flatMap(({ ID, Spec }) => (serviceName === undefined || serviceName === Spec.Name ? ID : []));
  return search(ctx, ids, id, searchLimitMs);
}

/** Says how to read the logs of dropped tasks, if these targets have any. */
export async function hintAtDroppedTasks(ctx: Context, targets: readonly Target[]): Promise<void> {
  const ids = targets.flatMap(({ kind, id, droppedTask }) => (kind === 'services' && !droppedTask ? id : []));
  if ((await search(ctx, ids, '', hintLimitMs)) !== undefined)
    ctx.stderr.write('Earlier tasks have logs too. To see them, add --since, as in --since 1d\n');
}

/**
 * Searches the services' logs for a dropped task whose id begins with `idPrefix`. Skips each
 * service whose logs cannot be read, as on a manager that keeps no past logs.
 */
async function search(
  ctx: Context,
  serviceIds: readonly string[],
  idPrefix: string,
  limitMs: number,
): Promise<Target | undefined> {
  const client = await ctx.client();
  const ended = new AbortController();
  const cancel = ctx.clock.timer(limitMs, () => ended.abort());
  let found: Target | undefined;
  const read = async (id: string): Promise<void> => {
    if (ended.signal.aborted) return;
    for await (const lines of readDropped(client, id, { tail: '1' }, ended.signal)) {
      const line = lines.find(({ task }) => task.startsWith(idPrefix));
      if (line === undefined) continue;
      found = { kind: 'services', id, tty: false, droppedTask: line.task };
      return ended.abort();
    }
  };
  const readers = new Semaphore(readersMax);
  await Promise.allSettled(serviceIds.map((id) => readers.run(() => read(id))));
  cancel();
  return found;
}
