/** The AppArmor profile for containers: the permissions of `docker-default` under our own name. */
import { existsSync, readFileSync } from 'node:fs';
import { ClusterError, messageOf, toClusterError } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/log.ts';
import { SerialQueue } from '../../../lib/serial-queue.ts';
import { findProgram, notInstalled } from '../../system/programs.ts';
import { run } from '../../system/run.ts';

const profileName = 'tscluster-default';

/**
 * The labels of a container's processes. Where the runtime has a profile of its own (AppArmor 4),
 * `no-new-privileges` stacks both: `crun//&NAME`. Since Linux 6.17, `exec` gives
 * `NAME//&unconfined`. A stack allows only what each of its profiles allows.
 */
const ownLabels = [profileName, `**//&${profileName}`, `${profileName}//&**`, `**//&${profileName}//&**`];

/**
 * Allows files, network and capabilities. Denies mounts, kernel changes through /proc and /sys, and
 * access to processes under other profiles.
 */
const rules = `
profile ${profileName} flags=(attach_disconnected,mediate_deleted) {
  network,
  capability,
  file,
  umount,

  signal (receive) peer=unconfined,
  signal (receive) peer=runc,
  signal (receive) peer=crun,
${ownLabels.map((label) => `  signal (send,receive) peer="${label}",\n  ptrace (trace,read) peer="${label}",`).join('\n')}
  # The other process needs a permission of its own.
  ptrace (tracedby,readby),

  deny mount,
  # Seccomp cannot see the address family that a 32-bit program gives to socketcall(2).
  deny network alg,
  deny network vsock,

  # Of /proc, processes' own folders and kernel/shm* may be written.
  deny /proc/* w,
  deny /proc/{[^1-9],[^1-9][^0-9],[^1-9s][^0-9y][^0-9s],[^1-9][^0-9][^0-9][^0-9/]*}/** w,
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

/** What the host has of AppArmor. */
export interface AppArmorHost {
  /** Where sysfs may be. */
  readonly systemFolders: readonly string[];
  /** The parser's files. */
  readonly policyFolder: string;
  readonly parser: string;
  /** The daemon itself runs in a container, whose profiles are not ours to load. */
  readonly isContainer: boolean;
}

const thisHost: AppArmorHost = {
  // `ip netns exec` remounts /sys. The host's is still reachable through pid 1.
  systemFolders: ['/sys', '/proc/1/root/sys'],
  policyFolder: '/etc/apparmor.d',
  parser: 'apparmor_parser',
  isContainer: Boolean(process.env['container']),
};

export class AppArmor {
  readonly #log: Log;
  readonly #host: AppArmorHost;
  /** Serialises the loads, so that tasks that start together load the profile only once. */
  readonly #turns = new SerialQueue();
  /**
   * Whether this daemon has loaded the profile. Until then, a loaded profile may be that of an
   * older version.
   */
  #isReplaced = false;

  constructor(log: Log, host = thisHost) {
    this.#log = log;
    this.#host = host;
  }

  /** Loads the profile when the daemon starts. Never rejects: a failure becomes a warning. */
  async start(): Promise<{ readonly appArmor: boolean; readonly warnings: readonly string[] }> {
    try {
      if ((await this.profile()) !== undefined) return { appArmor: true, warnings: [] };
    } catch (error) {
      return { appArmor: true, warnings: toClusterError(error).retryable ? [] : [messageOf(error)] };
    }
    const obstacle = this.#obstacle();
    const warnings =
      obstacle === undefined ? [] : [`containers run without AppArmor, which this kernel has: ${obstacle}`];
    return { appArmor: false, warnings };
  }

  /**
   * Loads the profile if needed, since other programs may unload it, and returns its name.
   * Undefined on the hosts where Docker uses no AppArmor either. Errors: `unavailable`,
   * `failed_precondition`.
   */
  async profile(): Promise<string | undefined> {
    const list = this.#find('kernel/security/apparmor/profiles');
    if (list === undefined || this.#obstacle() !== undefined) return undefined;
    try {
      await this.#turns.run(() => this.#load(list));
      return profileName;
    } catch (cause) {
      const { retryable, message } = toClusterError(cause);
      const text = `AppArmor is enabled on this node, but the ${profileName} profile could not be loaded: ${message}`;
      if (retryable) throw new ClusterError('unavailable', text, { cause });
      const advice = 'Repair the package apparmor, or boot with apparmor=0 to run containers without it';
      throw new ClusterError('failed_precondition', `${text}. ${advice}`, { cause });
    }
  }

  /**
   * Loads the profile, unless this daemon's version of it is loaded. The kernel applies a replaced
   * profile to running containers too.
   */
  async #load(list: string): Promise<void> {
    // Each line is a name and a mode.
    const isLoaded = new RegExp(`^${profileName} `, 'm').test(readFileSync(list, 'utf8'));
    if (isLoaded && this.#isReplaced) return;
    const { parser, policyFolder } = this.#host;
    // With a later ABI, `network` no longer covers unix sockets on Linux 6.17.
    const abi = existsSync(`${policyFolder}/abi/3.0`) ? 'abi <abi/3.0>,\n' : '';
    try {
      await run(parser, ['--replace', '--skip-cache'], { input: abi + rules });
      this.#isReplaced = true;
    } catch (error) {
      if (!isLoaded) throw error;
      this.#log.warn('containers keep the AppArmor profile that was loaded before', { reason: messageOf(error) });
    }
  }

  /**
   * Returns why the kernel's AppArmor is not used. Returns undefined if it is used, or if the
   * kernel has none.
   */
  #obstacle(): string | undefined {
    if (this.#find('kernel/security/apparmor/profiles') === undefined) {
      const flag = this.#find('module/apparmor/parameters/enabled');
      const isEnabled = flag !== undefined && readFileSync(flag, 'utf8').startsWith('Y');
      return isEnabled ? 'run "mount -t securityfs none /sys/kernel/security", and restart the daemon' : undefined;
    }
    if (this.#host.isContainer) return 'the daemon itself runs in a container';
    const { parser } = this.#host;
    return findProgram(parser) === undefined ? `${notInstalled(parser)}, and restart the daemon` : undefined;
  }

  #find(path: string): string | undefined {
    return this.#host.systemFolders.map((folder) => `${folder}/${path}`).find(existsSync);
  }
}
