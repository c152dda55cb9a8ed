/** Groups the service flags by topic in the help, sorted by name. */
import type { Command, Option } from 'commander';

const groups: readonly (readonly [heading: string, flags: RegExp])[] = [
  [
    'Service',
    /^--(name|mode|replicas|label|max-concurrent|image|args|force|rollback$|dry-run|detach|quiet|timeout)\b(?!-max)/,
  ],
  ['Network', /^--(network|publish|route|endpoint-mode|dns|host(?!name)|drain-)/],
  ['Files and storage', /^--(config|secret|mount|read-only|exclusive)/],
  ['Placement and resources', /^--(constraint|placement|replicas-max|limit|reserve|generic|failover-delay)/],
  ['Health and restarts', /^--(health|no-healthcheck|restart|stop)/],
  ['Updates and rollbacks', /^--(update|rollback)-/],
  ['Schedules and autoscaling', /^--(schedule|autoscale)/],
  ['Registry', /^--(no-resolve-image|with-registry-auth)/],
];
const rest = 'Container';

function placeOf({ long = '' }: Option): number {
  const index = groups.findIndex(([, flags]) => flags.test(long ?? ''));
  return index < 0 ? groups.length : index;
}

/** Call it after the last flag. */
export function arrangeFlags(command: Command): void {
  const options = command.options as Option[];
  options.sort((a, b) => placeOf(a) - placeOf(b) || ((a.long ?? '') < (b.long ?? '') ? -1 : 1));
  for (const option of options) option.helpGroup(`${groups[placeOf(option)]?.[0] ?? rest}:`);
}
