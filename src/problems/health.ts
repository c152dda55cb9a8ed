/** Health checks that keep failing, while their retries or start period let the task stay. Pure. */

import { partsMax } from '../model/problem.ts';
import { makeWay } from '../model/problem-text.ts';
import { failingCheckMs } from '../model/task.ts';
import { isTerminal } from '../model/task-state.ts';
import { displayName } from '../tasks/name.ts';
import { slotOf } from '../tasks/slot.ts';
import { isLost, isWanted } from '../tasks/task.ts';
import { type Found, type ServiceFacts, serviceCommands } from './facts.ts';

export function* findFailingChecks({ view, service, slots }: ServiceFacts): Iterable<Found> {
  const failing = slots
    .flatMap(({ tasks }) => tasks)
    .filter(({ status }) => status.failingCheck !== undefined && !isTerminal(status.state))
    .filter((task) => isWanted(task) && !isLost(task, view.get('node', task.nodeId)));
  const [first, ...others] = failing;
  if (first === undefined) return;
  const name = displayName(first, view.get('node', first.nodeId));
  const more = others.length === 0 ? '' : ` (and ${others.length} more)`;
  const summary =
    first.status.container?.firstStart?.state === 'open'
      ? `${name}${more} has not passed its health check yet, and is not stopped for that: a database's first start must finish`
      : `${name}${more} has failed its health check for over ${failingCheckMs / 60_000} minutes`;
  const output = `the check said: ${first.status.failingCheck?.replace(/\s+/g, ' ')}`;
  const remedy = serviceCommands(service, 'logs');
  yield {
    code: 'health-failing',
    level: 'warning',
    check: 'services',
    text: `${summary}; ${output}`,
    outline: {
      summary,
      ways: [
        { ...makeWay(output), quotesTask: true },
        { text: '', steps: remedy },
      ],
    },
    remedy,
    parts: failing.slice(0, partsMax).map((task) => String(slotOf(task))),
  };
}
