/** The topics of the flags of `init`, `join` and `install` in the help. */
import type { Command } from 'commander';
import { type FlagGroups, groupFlags } from '../flag-groups.ts';

const groups: FlagGroups = [
  ['Usual options', /^--(advertise-addr|data-path|dry-run|package|restore|role|token)$/],
  ['Addresses and ports', /^--(data-path-|default-addr-pool|gateway-pool|ingress-pool|listen-addr|take-data-path)/],
  ['Cluster', /^--(autolock|cert-expiry|dispatcher|external-ca|force-new|max-snapshots|snapshot-|task-history)/],
  ['Remote access and metrics', /^--(api-|metrics-)/],
  ['Containers and images', /^--(allow|cgroup|containerd|insecure-registry|registry|runtime|snapshotter)/],
];

/** Groups the command's flags for the help. Call this function after the last flag is defined. */
export function arrangeFlags(command: Command): void {
  groupFlags(command, groups, 'This node');
}
