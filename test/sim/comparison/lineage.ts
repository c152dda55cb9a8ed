/**
 * Works out from the commands and their outcomes which deploy followed which, to judge where a
 * rollback may go. It never reads the stack's history.
 */
import { down, type Ending, type List, type Outcome } from './list.ts';
import { hasRelease, isByHand, listFiles, type Release } from './mixes.ts';

export interface State {
  readonly release: Release;
  readonly follows?: State;
  readonly isByHand?: true;
  /** Its deploy has waited and exited with 0, beside services that serve. No rollback may pass it. */
  readonly isProved: boolean;
  /** Its deploy has exited with 0, or the stack has been well on it since. */
  mayHaveWorked: boolean;
}

function listLineage(state: State | undefined): State[] {
  return state === undefined ? [] : [state, ...listLineage(state.follows)];
}

function isSame(one: Release, other: Release): boolean {
  return Object.keys(one).every((key) => key === 'migrate' || one[key] === other[key]);
}

/** Finds the nearest state in the lineage of `present` on which a step's rollback has ended. */
function findReached(present: State, outcome: Outcome): State | undefined {
  return listLineage(present).find(({ release }) => hasRelease(outcome, outcome.rollback, release, false));
}

/** Returns the state that the rollback of a step finds. That may come from the step's own deploy. */
function findPresent(list: List, { outcomes }: Ending, at: number): State {
  const files = listFiles(list, at);
  let present: State = { release: files[0], isProved: true, mayHaveWorked: true };
  for (const [step, outcome] of outcomes.slice(0, at + 1).entries()) {
    const { code, serving, images, rollback } = outcome;
    const { actions } = list.steps[step];
    const flags = actions.find(({ does }) => does === 'deploy')?.flags;
    const serves = Object.values(serving).some((parts) => parts.includes(':'));
    if (flags !== undefined) {
      const isProved = flags !== '-d' && code === 0 && serves;
      present = { release: files[step + 1], follows: present, isProved, mayHaveWorked: isProved };
    }
    if (actions.some(isByHand))
      present = { release: images, follows: present, isByHand: true, isProved: false, mayHaveWorked: true };
    if (step === at) break;
    if (rollback?.told.some((line) => line.startsWith('Returning'))) present = findReached(present, outcome) ?? present;
    present.mayHaveWorked ||= isSame(present.release, images) && !Object.values(serving).includes(down);
  }
  return present;
}

/** Lists the deploys of other code that have worked before the last deploy of `present`, newest first. */
function listProvedBefore(present: State): State[] {
  const [last, ...earlier] = listLineage(present).filter(({ isByHand }) => !isByHand);
  return earlier.filter(({ isProved, release }) => isProved && !isSame(last.release, release));
}

/** Whether the rollback of a step has nowhere to go. */
export function lacksEarlierDeploy(list: List, ending: Ending, at: number): boolean {
  return listProvedBefore(findPresent(list, ending, at)).length === 0;
}

/**
 * Returns the release on which a step's rollback has ended, if it may go there: the present deploy has
 * followed it, it may have worked or the user has chosen it, and no later one is known to have worked.
 */
export function findRightTarget(list: List, ending: Ending, at: number): Release | undefined {
  const outcome = ending.outcomes[at];
  const present = findPresent(list, ending, at);
  const [lineage, [proved]] = [listLineage(present), listProvedBefore(present)];
  const allowed = proved === undefined ? lineage : lineage.slice(0, lineage.indexOf(proved) + 1);
  const isReached = ({ release, mayHaveWorked }: State) =>
    (mayHaveWorked || outcome.rollback.wasAdvised) && hasRelease(outcome, outcome.rollback, release, false);
  return allowed.find(isReached)?.release;
}
