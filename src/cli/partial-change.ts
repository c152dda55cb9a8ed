/** The error of a command that the leader writes in batches. */

import { ConnectionError } from '../client/errors.ts';
import { isKind } from '../lib/errors.ts';
import { repeatAdvice } from '../model/messages/control.ts';
import { describeError } from './describe-error.ts';
import { CliError } from './failure.ts';

/**
 * Throws the error, and adds how to complete the change if the answer was lost. A leader that dies
 * between two batches cannot say that itself.
 */
export function adviseRepeat(error: unknown): never {
  const isCut = error instanceof ConnectionError && error.sent;
  if (!isCut && !isKind(error, 'deadline')) throw error;
  // The cause lacks the general advice against repeating a write.
  const text = describeError(isCut && error.cause instanceof ConnectionError ? error.cause : error);
  throw new CliError(text.endsWith(repeatAdvice) ? text : `${text}\nThe change may be incomplete. ${repeatAdvice}`);
}
