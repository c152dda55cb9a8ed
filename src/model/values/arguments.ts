/** Hides the arguments of commands, which may be passwords, and keeps the program's name. Pure. */
import { hiddenValue } from './hidden.ts';

/**
 * An option, a URL, `NAME=VALUE` or a whole command line may stand in the program's place. None of
 * them matches.
 */
const programPattern = /^[\w./][\w./+-]*$/;

/** Replaces all words after the program by one `mask`, so that not even their number shows. */
export function hideArguments(words: readonly string[], mask: string = hiddenValue): readonly string[] {
  const [first = '', ...rest] = words;
  // `[""]` is Docker's way to say "no entrypoint".
  if (first === '' && rest.length === 0) return words;
  if (!programPattern.test(first)) return [mask];
  return rest.length === 0 ? words : [first, mask];
}

/** Hides the arguments of a command that is written as one text. */
export function hideArgumentsInLine(line: string, mask: string = hiddenValue): string {
  return hideArguments(line.trim().split(/\s+/), mask).join(' ');
}
