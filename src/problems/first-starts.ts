/** The databases whose first start was interrupted. Pure. */

import { type Advice, addAdvice, makeLossyWay, makeWay } from '../model/problem-text.ts';
import { stackLabel } from '../model/services/labels.ts';
import { describeAcceptance, describeInterruptedStart, type InterruptedStart } from '../model/volumes/first-start.ts';
import { getHostname } from '../tasks/name.ts';
import { listInterruptedUses, listUnacceptedStarts } from '../volumes/interrupted-starts.ts';
import type { Found, ServiceFacts } from './facts.ts';

/** How long a start is shown that fails no deploy, and that nobody therefore has to accept. */
const shownMs = 24 * 3_600_000;

export function* findInterruptedStarts(facts: ServiceFacts): Iterable<Found> {
  const { view, now, service } = facts;
  const used = listInterruptedUses(view, service).map(({ start }) => start);
  // After a rollback, the service may run on another volume again.
  const left = listUnacceptedStarts(view).filter(
    (start) => start.serviceName === service.spec.Name && !used.includes(start),
  );
  const recent = left.filter(({ begunAt }) => now - begunAt < shownMs);
  for (const start of [...used, ...recent]) yield describeStart(facts, start);
}

function describeStart({ view, service: { spec } }: ServiceFacts, shown: InterruptedStart): Found {
  const { nodeId, formerNodeIds = [], firstStart, cutAt } = shown;
  const hasOldCopy = (id: string) =>
    view.get('node', id)?.volumes?.some(({ name, mark }) => name === firstStart.volume && mark?.state === 'old');
  const formerNodes = formerNodeIds.filter(hasOldCopy).map((id) => getHostname(view, id));
  const isInStack = spec.Labels[stackLabel] !== undefined;
  const start = { service: spec.Name, isInStack, node: getHostname(view, nodeId), formerNodes, firstStart };
  const { summary, ...anew } = describeInterruptedStart(start);
  const offer = ({ way, commands }: typeof anew, make: typeof makeWay): Advice => ({
    text: `${way}: ${commands.join('; ')}`,
    ways: [make(way, ...commands)],
  });
  const advice = [offer(describeAcceptance(start), makeWay), offer(anew, makeLossyWay)];
  return { code: 'first-start-cut', level: 'advice', check: 'volumes', since: cutAt, ...addAdvice(summary, advice) };
}
