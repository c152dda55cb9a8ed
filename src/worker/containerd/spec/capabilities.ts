/** The capabilities of a container by Docker's rules. Pure. */
import { allCapabilities, capability } from '../../../model/values/capabilities.ts';

export const defaultCapabilities: readonly string[] = [
  'CAP_CHOWN',
  'CAP_DAC_OVERRIDE',
  'CAP_FSETID',
  'CAP_FOWNER',
  'CAP_MKNOD',
  'CAP_NET_RAW',
  'CAP_SETGID',
  'CAP_SETUID',
  'CAP_SETFCAP',
  'CAP_SETPCAP',
  'CAP_NET_BIND_SERVICE',
  'CAP_SYS_CHROOT',
  'CAP_KILL',
  'CAP_AUDIT_WRITE',
];

/**
 * Returns the bounding set of a container: defaults − drop + add. `ALL` stands for every capability
 * the kernel knows.
 */
export function resolveCapabilities(
  add: readonly string[],
  drop: readonly string[],
  known: readonly string[] = allCapabilities,
): readonly string[] {
  const added = add.map(capability);
  const dropped = drop.map(capability);
  const base = added.includes('ALL') ? known : defaultCapabilities;
  const remaining =
    dropped.includes('ALL') && !added.includes('ALL') ? [] : base.filter((name) => !dropped.includes(name));
  const extra = added.filter((name) => name !== 'ALL' && !remaining.includes(name));
  return [...remaining, ...new Set(extra)];
}
