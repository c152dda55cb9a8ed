import { isKind } from '../../lib/errors.ts';
import { shellArgument } from '../../lib/text.ts';
import { describeError } from '../describe-error.ts';
import { CliError } from '../failure.ts';

/** Throws the error of a `create`. If the name is taken, it adds the `update` that may be meant. */
export function suggestUpdate(error: unknown, noun: 'secret' | 'config', name: string, file = '-'): never {
  if (!isKind(error, 'already_exists')) throw error;
  const command = `tscluster ${noun} update ${shellArgument(name)} ${shellArgument(file)}`;
  throw new CliError(
    `${describeError(error)}\nTo replace its content, also in the services that use it:\n  ${command}`,
  );
}
