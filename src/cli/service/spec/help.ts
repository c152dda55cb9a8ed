/** The topics of the service flags in the help. */
import type { Command } from 'commander';
import { type FlagGroups, groupFlags } from '../../flag-groups.ts';

const groups: FlagGroups = [
  [
    'Service',
    /^--(name|mode|replicas|label|max-concurrent|image|args|force|rollback$|dry-run|show-values|detach|quiet|timeout)\b(?!-max)/,
  ],
  ['Network', /^--(network|publish|route|endpoint-mode|dns|host(?!name)|drain-)/],
  ['Files and storage', /^--(config|secret|mount|leave-volume|read-only|exclusive)/],
  ['Placement and resources', /^--(constraint|placement|replicas-max|limit|reserve|generic|failover-delay)/],
  ['Health and restarts', /^--(health|no-healthcheck|restart|stop)/],
  ['Updates and rollbacks', /^--(update|rollback)-/],
  ['Schedules and autoscaling', /^--(schedule|autoscale)/],
  ['Registry', /^--(no-resolve-image|with-registry-auth)/],
];

/** Groups the command's flags for the help. Call this function after the last flag is defined. */
export function arrangeFlags(command: Command): void {
  groupFlags(command, groups, 'Container');
}
