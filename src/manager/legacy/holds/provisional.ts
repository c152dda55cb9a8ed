/**
 * During an upgrade, a manager of 0.9.0 may lead again after `convert.ts` has made a waiting write.
 * It runs the service's old code, and passes `Service.next` on unread. So that write is provisional
 * until every manager reads it, and until then `model/kinds.ts` does not refuse it.
 */

import { listManagersBehind, waitingUpdatesKind } from '../../../model/kinds.ts';
import { lookup } from '../../../model/lookup.ts';
import type { Service } from '../../../model/objects.ts';
import type { StackHistory } from '../../../model/releases/deploy-record.ts';
import { findPoint } from '../../../model/releases/deploys.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import { isUnreleased } from '../../../model/services/next-spec.ts';
import type { NextSpec } from '../../../model/services/service.ts';
import { collectOneTime } from '../../../releases/deploy-outcome.ts';
import { revisedAt } from '../../../releases/migration.ts';
import { CommitLoop, type CommitLoopOptions } from '../../store/commit-loop.ts';
import type { LeaderLoop, Transaction } from '../../store/port.ts';
import { writeHistory } from '../../writes/deploys.ts';
import { omitNext } from '../../writes/service.ts';
import { findStackHistory, getHold, type OldService, omitHold } from './records.ts';

/**
 * Stores the write as provisional. A service without a running revision also keeps a hold.
 * Otherwise 0.9.0 would see its dependencies work, on their old revisions, and start its new code.
 */
export function storeProvisional(tx: Transaction, service: Service, next: NextSpec): void {
  const { revision = 1, specVersion } = service;
  const undone = [...new Set([...next.after.map(({ name }) => name), ...[next.failure?.dependency ?? []].flat()])];
  const stored: OldService = {
    ...service,
    ...(isUnreleased({ next }) && { hold: { revision, specVersion, ignored: [], undone } }),
    next: { ...next, provisionalSince: tx.now },
  };
  tx.update('service', stored);
}

/**
 * Settles a provisional write after 0.9.0 has led. It is never made, since it has missed that
 * leader's rotations and removals. It is dropped if a later command has taken its place.
 */
export function settleIgnored(tx: Transaction, { id }: Service): void {
  const service = lookup(tx, 'service', id);
  const { next, spec } = service;
  if (next?.provisionalSince === undefined) return;
  const history = findStackHistory(tx, spec);
  const { step } = next.records;
  const isPresent = history !== undefined && history.present === step?.Number && history.returningTo === undefined;
  const isReplaced = isUnreleased(service)
    ? (getHold(tx, service)?.undone ?? []).length === 0
    : (history !== undefined && step !== undefined && !isPresent) || revisedAt(service) > next.provisionalSince;
  const failure = next.failure ?? { text: 'a manager of an earlier version has led meanwhile', at: tx.now };
  tx.update('service', isReplaced ? omitNext(service) : { ...service, next: { ...next, failure } });
  if (history !== undefined && step !== undefined)
    correctOutcome(tx, spec.Labels[stackLabel] ?? '', history, step.Number);
}

/**
 * Takes back that the deploy `number` has worked, or has served in part. 0.9.0 stores that on
 * seeing the old code serve.
 */
function correctOutcome(tx: Transaction, stack: string, history: StackHistory, number: number): void {
  const hasWrittenServer = (): boolean => {
    const services = [...tx.servicesOfStack(stack)];
    const oneTime = collectOneTime(services);
    const points = services.flatMap((one) => (oneTime.has(one) ? [] : (findPoint(one, number) ?? [])));
    return points.some(({ isChanged, isWaiting }) => isChanged && !isWaiting);
  };
  const deploys = history.deploys.map((deploy) => {
    const { outcome, ...open } = deploy;
    if (deploy.number !== number || outcome === undefined) return deploy;
    if (outcome.state === 'worked' && number === history.present) return open;
    const { isInPart, ...whole } = outcome;
    return isInPart && !hasWrittenServer() ? { ...deploy, outcome: whole } : deploy;
  });
  writeHistory(tx, stack, { ...history, deploys });
}

/**
 * Makes the provisional records final once every manager reads them. From then on, no node of 0.9.0
 * can become a manager.
 */
export function confirmWaitingWrites(options: Pick<CommitLoopOptions, 'store' | 'clock' | 'log'>): LeaderLoop {
  const { view } = options.store;
  // No record becomes provisional while this manager leads.
  let left: readonly Service[] = [...view.list('service')];
  const confirm = (tx: Transaction, { id }: Service): void => {
    const service = tx.get('service', id);
    if (service?.next === undefined) return;
    const { provisionalSince: _, ...next } = service.next;
    tx.update('service', { ...omitHold(service), next });
  };
  const loop: CommitLoop = new CommitLoop({
    ...options,
    name: 'converted holds',
    doing: 'confirming the converted holds',
    record: (events) => left.length > 0 && events.some(({ table }) => table === 'node'),
    async run() {
      left = left.filter(({ id }) => view.get('service', id)?.next?.provisionalSince !== undefined);
      if (left.length > 0 && listManagersBehind(view, waitingUpdatesKind).length === 0)
        await loop.work([left], { write: confirm, again: () => {} });
    },
  });
  return loop;
}
