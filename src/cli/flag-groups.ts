/** Groups a command's flags by topic in the help, sorted by name. */
import type { Command, Option } from 'commander';

/**
 * The groups of flags, in the order of the help. A flag belongs to the first group that matches its
 * long name.
 */
export type FlagGroups = readonly (readonly [heading: string, flags: RegExp])[];

/**
 * Sorts the flags of `command` into `groups`. Call this function after the last flag is defined.
 * `rest` is the heading of the flags that match no group.
 */
export function groupFlags(command: Command, groups: FlagGroups, rest: string): void {
  const placeOf = ({ long = '' }: Option): number => {
    const index = groups.findIndex(([, flags]) => flags.test(long));
    return index < 0 ? groups.length : index;
  };
  const options = command.options as Option[];
  options.sort((a, b) => placeOf(a) - placeOf(b) || ((a.long ?? '') < (b.long ?? '') ? -1 : 1));
  for (const option of options) option.helpGroup(`${groups[placeOf(option)]?.[0] ?? rest}:`);
}
