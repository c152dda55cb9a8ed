/** The AppArmor profile for containers: the permissions of `docker-default` under our own name. */
import { existsSync, readFileSync } from 'node:fs';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { run } from '../run.ts';

const profileName = 'tscluster-default';
/** `ip netns exec` remounts /sys. The host's is still reachable through pid 1. */
const systemFolders = ['/sys', '/proc/1/root/sys'];

/**
 * Allows files, network and capabilities. Denies mounts, kernel changes through /proc and /sys, and
 * access to processes under other profiles.
 */
const profile = `
profile ${profileName} flags=(attach_disconnected,mediate_deleted) {
  network,
  capability,
  file,
  umount,

  signal (receive) peer=unconfined,
  signal (receive) peer=runc,
  signal (receive) peer=crun,
  signal (send,receive) peer=${profileName},
  ptrace (trace,read,tracedby,readby) peer=${profileName},

  deny mount,

  # Of /proc, processes' own folders and kernel/shm* may be written.
  deny /proc/* w,
  deny /proc/{[^1-9],[^1-9][^0-9],[^1-9s][^0-9y][^0-9s],[^1-9][^0-9][^0-9][^0-9]*}/** w,
  deny /proc/sys/[^k]** w,
  deny /proc/sys/kernel/{?,??,[^s][^h][^m]**} w,
  deny /proc/{sysrq-trigger,kcore} rwklx,

  # Of /sys, only fs/cgroup.
  deny /sys/[^f]*/** wklx,
  deny /sys/f[^s]*/** wklx,
  deny /sys/fs/[^c]*/** wklx,
  deny /sys/fs/c[^g]*/** wklx,
  deny /sys/fs/cg[^r]*/** wklx,
  deny /sys/{firmware,devices/virtual/powercap,kernel/security}/** rwklx,
}
`;

/**
 * Loads the profile if needed and returns its name, or undefined without AppArmor. Not cached,
 * because other programs may unload it.
 */
export async function appArmorProfile(log: Log): Promise<string | undefined> {
  try {
    const folder = systemFolders.find((one) => existsSync(`${one}/kernel/security/apparmor/profiles`));
    if (folder === undefined) return undefined;
    if (!isLoaded(readFileSync(`${folder}/kernel/security/apparmor/profiles`, 'utf8')))
      await run('apparmor_parser', ['--replace', '--skip-cache'], { input: profile });
    return profileName;
  } catch (error) {
    log.warn('containers run without AppArmor, which this kernel has', { reason: messageOf(error) });
    return undefined;
  }
}

/** Each line is a name and a mode. */
function isLoaded(profiles: string): boolean {
  return profiles.split('\n').some((line) => line.startsWith(`${profileName} `));
}
