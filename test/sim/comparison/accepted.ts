/**
 * The differences from the last release that are intended. Each is a kind of case, never a seed.
 * Empty this list after a release, which then has them itself.
 */
import type { Difference } from './differences.ts';
import * as cases from './intended.ts';
import type { Ending, List } from './list.ts';

/** One list, played on both builds. */
export interface Pair {
  readonly list: List;
  readonly base: Ending;
  readonly candidate: Ending;
}

export interface AcceptedKind {
  readonly name: string;
  /** Why the new result is the right one. */
  readonly reason: string;
  /** Words of the changelog's line about it. */
  readonly changelog: string;
  covers(difference: Difference, pair: Pair): boolean;
}

export const acceptedKinds: readonly AcceptedKind[] = [
  {
    name: 'a failed release stays out',
    reason: 'An exit with 1 means that nothing more ships.',
    changelog: 'passes after its deploy has failed ships nothing',
    covers: cases.staysOut,
  },
  {
    name: 'a new service of a failed release does not start',
    reason: 'It has never served, and its code is that of the release which stays out.',
    changelog: 'passes after its deploy has failed ships nothing',
    covers: cases.staysUnstarted,
  },
  {
    name: 'an address stays with a service that was not updated',
    reason: 'The service that was to take it has not got its code either.',
    changelog: 'passes after its deploy has failed ships nothing',
    covers: cases.keepsAddress,
  },
  {
    name: 'a route stays with a stopped service until the migration has run',
    reason: 'Nobody serves it either way. If the migration fails at the start, the old code still has its route.',
    changelog: 'the route moves only after it',
    covers: cases.keepsStoppedRoute,
  },
  {
    name: 'a stop rolls a paused update back',
    reason: 'The start would otherwise replace the tasks that served by code that has failed.',
    changelog: 'To try a paused update again, deploy it',
    covers: cases.returnsAtStop,
  },
  {
    name: 'a rollback takes another step, since a dropped release is none',
    reason: 'The services that waited never changed, so the rollback does what it would do without that release.',
    changelog: 'only drops a waiting update',
    covers: cases.returnsPastDropped,
  },
  {
    name: 'a rollback is refused, since a dropped release is no place to leave or to return to',
    reason: 'Only the base has written that release. The command changes nothing, and says why.',
    changelog: 'passes after its deploy has failed ships nothing',
    covers: cases.refusesAfterDropped,
  },
  {
    name: 'a service whose only update was dropped has no previous spec',
    reason: 'It has never changed, so there is nothing to undo.',
    changelog: 'If the service has never changed and nothing waits, it exits with 1',
    covers: cases.hasNothingToUndo,
  },
  {
    name: 'an image by hand starts before its migration is changed',
    reason: 'Nothing says that a migration will follow. The manual says to update dependencies first.',
    changelog: 'does not wait for a migration that has not been changed yet',
    covers: cases.isAheadByHand,
  },
  {
    name: 'a rollback keeps a password that has served',
    reason: 'The earlier one may be revoked, and the command now says that the service is down.',
    changelog: 'keeps an earlier rotation of a secret',
    covers: cases.keepsPassword,
  },
];
