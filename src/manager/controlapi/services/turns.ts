/**
 * The leader's loop that makes each waiting write in its turn, or records that it never will. It is
 * part of the control API, because a waiting spec has to pass every check again: another service
 * may have taken its port meanwhile.
 */

import type { Clock } from '../../../lib/clock.ts';
import { type ErrorKind, toClusterError } from '../../../lib/errors.ts';
import { sameSpec } from '../../../model/equal.ts';
import type { Service } from '../../../model/objects.ts';
import { findDeploy } from '../../../model/releases/deploys.ts';
import { isWaiting } from '../../../model/services/next-spec.ts';
import type { NextSpec } from '../../../model/services/service.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { ChangeEvent } from '../../../model/view.ts';
import { awaitsFirstTask, listTasks } from '../../../releases/change.ts';
import { findNextWait, isFinal } from '../../../releases/next.ts';
import { isLive } from '../../../tasks/task.ts';
import { attributed } from '../../store/attributed.ts';
import { CommitLoop, type Step } from '../../store/commit-loop.ts';
import { guardTransaction } from '../../store/guard.ts';
import type { LeaderLoop, Transaction } from '../../store/port.ts';
import { failWrite, releaseFirstTasks, writeWaitingRotation, writeWaitingSpec } from '../../writes/next.ts';
import type { ControlApiOptions } from '../context.ts';
import { admitWaitingSpec } from '../limited.ts';
import { Inquiry, type InquiryOptions } from './inquiry.ts';
import { refuseLosses } from './left-data.ts';
import { refuseNewRisks } from './new-risks.ts';
import { resolveReferences } from './references.ts';
import { checkSpec, complete } from './service.ts';

export type TurnsOptions = InquiryOptions & Pick<ControlApiOptions, 'log'> & { readonly clock: Clock };

/** These errors say nothing about the write, so it is tried again. */
const passingKinds: readonly ErrorKind[] = ['unavailable', 'deadline', 'cancelled'];

export function createTurnsLoop(options: TurnsOptions): LeaderLoop {
  const { store, clock } = options;
  /** Ids of the services whose writes have to be judged again. */
  const marked = new Set<string>();
  const markAll = (): void => {
    for (const { id } of store.view.servicesBy('waiting', 'any')) marked.add(id);
  };

  function mark({ table, before, after }: ChangeEvent): void {
    const isJudged = table === 'service' && before?.stackHistory !== after?.stackHistory;
    if (table === 'node' || table === 'access' || (isJudged && hasFailedDeploy(after))) markAll();
    if (table !== 'service' && table !== 'task') return;
    const name = table === 'service' ? (after ?? before)?.spec.Name : (after ?? before)?.serviceName;
    for (const { id } of store.view.servicesBy('waiting', `after:${name}`)) marked.add(id);
    if (table === 'service' && after !== undefined && isWaiting(after)) marked.add(after.id);
  }

  /** Yields the writes that have failed, and adds those to `due` whose turn has come. */
  function* listFailedWrites(due: string[]): Generator<Step<string>, void> {
    for (const id of [...marked]) {
      marked.delete(id);
      const service = store.view.get('service', id);
      if (service === undefined || !isWaiting(service)) continue;
      const wait = findNextWait(store.view, service, clock.now());
      alarms.set(id, wait?.until);
      if (wait === undefined) due.push(id);
      yield isFinal(wait) ? [id] : undefined;
    }
  }

  const loop: CommitLoop = new CommitLoop({
    ...options,
    name: 'turns',
    doing: 'making the writes that wait',
    record: (events) => {
      events.forEach(mark);
      return marked.size > 0;
    },
    markAll: () => (markAll(), []),
    async run() {
      const due: string[] = [];
      await loop.work(listFailedWrites(due), { write: recordFailure, again: (id) => marked.add(id) });
      for (const id of due) if (!loop.isStopped) await takeTurn(options, id);
    },
  });
  const alarms = loop.alarms((id) => marked.add(id));
  return loop;
}

/** Whether the service has its stack's history, in which the present deploy has failed. */
function hasFailedDeploy(holder: Service | undefined): boolean {
  const history = holder?.stackHistory;
  return history !== undefined && findDeploy(history, history.present)?.outcome?.state === 'failed';
}

function recordFailure(tx: Transaction, id: string): void {
  const service = tx.get('service', id);
  const wait = service !== undefined && isWaiting(service) ? findNextWait(tx, service, tx.now) : undefined;
  if (service === undefined || !isFinal(wait)) return;
  const { text, dependency } = wait;
  failWrite(tx, service, dependency === service.spec.Name ? { text } : { text, dependency });
}

/** Makes the write as whoever has asked for it, or records why it is refused. */
async function takeTurn(options: TurnsOptions, id: string): Promise<void> {
  const { store } = options;
  const { next } = store.view.get('service', id) ?? {};
  if (next === undefined) return;
  const { spec, limitedTo, records } = next;
  // If another write has replaced this one in `next` meanwhile, the loop gives that its own turn.
  const findService = (tx: Transaction): Service | undefined => {
    const service = tx.get('service', id);
    return sameSpec(service?.next, next) ? service : undefined;
  };
  const inquiry = new Inquiry({ ...options, store: records.by ? attributed(store, records.by) : store }, limitedTo);
  try {
    if (limitedTo !== undefined && spec !== undefined) await admitWaitingSpec(store, limitedTo, spec);
    await inquiry.transact((tx) => {
      const service = findService(tx);
      if (service !== undefined && findNextWait(tx, service, tx.now) === undefined) write(tx, inquiry, service, next);
    });
  } catch (error) {
    const { kind, message, details } = toClusterError(error);
    if (passingKinds.includes(kind) || details.code === 'out_of_sequence') throw error;
    await store.transact((tx) => {
      const service = findService(tx);
      if (service !== undefined) failWrite(tx, service, { text: message });
    });
  }
}

function write(whole: Transaction, inquiry: Inquiry, service: Service, next: NextSpec): void {
  const tx = next.limitedTo === undefined ? whole : guardTransaction(whole, next.limitedTo);
  if (next.rotation !== undefined) writeWaitingRotation(tx, service);
  else if (next.spec === undefined) releaseFirstTasks(tx, service);
  else {
    const spec = checkAgain(tx, inquiry, service, next.spec);
    dropFirstTasks(whole, service);
    writeWaitingSpec(tx, service, spec);
  }
}

/** Returns the spec to write. Errors: those of any update. */
function checkAgain(tx: Transaction, inquiry: Inquiry, service: Service, given: ServiceSpec): ServiceSpec {
  const { records, judged } = service.next ?? {};
  checkSpec(given, service);
  const spec = resolveReferences(tx, complete(given, service.spec), service.id, records?.step !== undefined);
  const checked = { view: tx, id: service.id, spec, before: service };
  // The nodes were asked about left files when the write began to wait. They are asked again only
  // if the service's mounts have changed since, or a node that is silent now could fail the write.
  const mounts = service.spec.TaskTemplate.ContainerSpec.Mounts ?? [];
  if (judged === undefined || sameSpec(judged.mounts, mounts)) refuseNewRisks(checked, 'change');
  else refuseLosses(inquiry, checked, 'change', judged.leaves);
  return spec;
}

/**
 * Deletes the tasks of a start that have waited for this write. No node has had them, and they
 * would start the old code. Their slots get tasks of the new spec.
 */
function dropFirstTasks(tx: Transaction, service: Service): void {
  if (!awaitsFirstTask(tx, service)) return;
  for (const task of listTasks(tx, service)) if (isLive(task)) tx.remove('task', task.id);
}
