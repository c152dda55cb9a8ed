/**
 * While a manager ran 0.9.0, 0.10.0 marked the writes that it made from holds as provisional. If
 * that manager led afterwards, it ran the service's old code, and passed `Service.next` on unread.
 */

import { lookup } from '../../../model/lookup.ts';
import type { Service } from '../../../model/objects.ts';
import type { StackHistory } from '../../../model/releases/deploy-record.ts';
import { findPoint } from '../../../model/releases/deploys.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import { isUnreleased } from '../../../model/services/next-spec.ts';
import { collectOneTime } from '../../../releases/deploy-outcome.ts';
import { revisedAt } from '../../../releases/migration.ts';
import type { Transaction } from '../../store/port.ts';
import { writeHistory } from '../../writes/deploys.ts';
import { omitNext } from '../../writes/service.ts';
import { findStackHistory, getHold, type OldService } from './records.ts';

/**
 * Settles a provisional write after 0.9.0 has led. It is never made, since it has missed that
 * leader's rotations and removals. It is dropped if a later command has taken its place.
 */
export function settleIgnored(tx: Transaction, { id }: Service): void {
  const service: OldService = lookup(tx, 'service', id);
  if (service.next?.provisionalSince === undefined) return;
  const { spec } = service;
  const { provisionalSince, ...next } = service.next;
  const history = findStackHistory(tx, spec);
  const { step } = next.records;
  const isPresent = history !== undefined && history.present === step?.Number && history.returningTo === undefined;
  const isReplaced = isUnreleased(service)
    ? (getHold(tx, service)?.undone ?? []).length === 0
    : (history !== undefined && step !== undefined && !isPresent) || revisedAt(service) > provisionalSince;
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
