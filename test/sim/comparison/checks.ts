/** The checks that one build has to pass by itself, whatever the last release does. No accepted kind excuses them. */
import { checkAdvice } from './advice.ts';
import { checkAgreement } from './agreement.ts';
import type { Ending, List } from './list.ts';
import { listMixes } from './mixes.ts';
import { checkOrder } from './order.ts';
import { checkReturns } from './returns.ts';
import type { Finding } from './timeline.ts';

function checkMixes(list: List, ending: Ending): Finding[] {
  return listMixes(list, ending).map((at) => ({
    at,
    check: 'mix',
    text: 'a rollback has left a mix, and not said so',
  }));
}

function checkEnd(_: List, { outcomes, failure }: Ending): Finding[] {
  return failure === undefined ? [] : [{ at: outcomes.length, check: 'failure', text: failure }];
}

export function listFindings(list: List, ending: Ending): Finding[] {
  const checks = [checkOrder, checkAgreement, checkReturns, checkAdvice, checkMixes, checkEnd];
  return checks.flatMap((check) => check(list, ending)).sort((one, other) => one.at - other.at);
}
