/**
 * The rollbacks that a failed command advises must work as printed: they come to an end, and bring
 * back each service that served before that command.
 */
import { down, type Ending, type List } from './list.ts';
import { listServing } from './mixes.ts';
import type { Finding } from './timeline.ts';

export function checkAdvice({ steps }: List, { outcomes, first }: Ending): Finding[] {
  return outcomes.flatMap((outcome, at): Finding[] => {
    if (!steps[at].actions.some(({ does }) => does === 'follow the advice')) return [];
    if (outcomes[at - 1].commands.at(-1).code === 0) return [];
    // No rollback helps a service whose earlier password is revoked.
    const actions = steps.slice(0, at).flatMap((step) => step.actions);
    const isRevoked = (key: string) =>
      actions.some(({ does, part }) => does === 'refuse' && part === outcome.commands.at(-1)?.after[key]?.password);
    const hasServed = (key: string) => (at === 1 ? key in first : listServing(outcomes[at - 2], key).length > 0);
    const last = outcome.commands.at(-1);
    const wasOut = steps[at - 1].actions.some(({ does }) => does === 'write');
    const lost = Object.keys(outcome.serving).filter((key) => outcome.serving[key] === down);
    const owed = lost.filter((key) => hasServed(key) && !isRevoked(key) && !wasOut);
    const texts = owed.map((key) => `${key} is down ${last === undefined ? 'without advice' : 'after the advice'}`);
    if (last !== undefined && last.code !== 0 && lost.length === 0) texts.push(`the advice fails: ${last.line}`);
    return texts.map((text) => ({ at, check: 'advice', text }));
  });
}
