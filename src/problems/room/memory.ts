/** Tasks that were killed for lack of memory. Pure. */

import { humanSize } from '../../lib/text.ts';
import { addAdvice, offerCommand } from '../../model/problem-text.ts';
import { isCurrentKill } from '../../model/services/memory-kill.ts';
import { endedByItself } from '../../tasks/task.ts';
import type { ProblemCode } from '../codes.ts';
import type { Found, ServiceFacts } from '../facts.ts';

/** The problems that quote why a task has ended. */
const failureCodes: readonly ProblemCode[] = ['restarting', 'crash-loop', 'given-up', 'run-failed'];

/**
 * Adds the service's kill for lack of memory to its problems. A failure that quotes such a kill
 * gets the same cause, so that people read of the two as one. Leaving the kill out meanwhile would
 * report it as over, and again when the failure ends.
 */
export function addMemoryKill({ view, now, service, slots }: ServiceFacts, found: readonly Found[]): readonly Found[] {
  const kill = view.cluster()?.memoryKills?.find(({ serviceId }) => serviceId === service.id);
  if (kill === undefined || !isCurrentKill(kill, service, now)) return found;
  const { Name } = service.spec;
  const { task, hostname, limitBytes, at } = kill;
  const limit = limitBytes === undefined ? 'it had no limit' : `its limit was ${humanSize(limitBytes, 1024)}`;
  const told = addAdvice(`${task} was killed for lack of memory on node ${hostname}: ${limit}`, [
    offerCommand('to see further kills, which get no message for a day', `tscluster service ps --no-trunc ${Name}`),
    offerCommand('unless it leaks memory, allow what it needs', `tscluster service update --limit-memory SIZE ${Name}`),
  ]);
  const remedy = told.outline.ways.flatMap(({ steps }) => steps);
  // As a further part, the next day's kill gets a message even if no end was reported in between.
  const own: Found = { code: 'out-of-memory', check: 'services', ...told, remedy, since: at, parts: [String(at)] };
  const isLastEnd = slots.some(
    ({ tasks }) => tasks.findLast(endedByItself)?.status.container?.exitReason === 'out of memory',
  );
  const quotesKill = ({ code }: Found): boolean => isLastEnd && failureCodes.includes(code);
  if (!found.some(quotesKill)) return [...found, own];
  return [...found.map((one) => (quotesKill(one) ? { ...one, cause: Name } : one)), { ...own, cause: Name }];
}
