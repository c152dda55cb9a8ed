/**
 * Every program that the daemon and the tests start: the only list. Set-up installs from it, tests
 * find nothing else on their `PATH`, and the manual's line for hosts and the daemon's check at
 * start derive from it. A system's basic tools (`sh`, `cp`) are not listed.
 */
import { accessSync, constants, existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { ClusterError } from '../../lib/errors.ts';

export interface Program {
  /** The executable's name. */
  readonly name: string;
  /** Acceptable alternatives. */
  readonly or?: readonly string[];
  /** The Debian packages to install, separated by spaces. */
  readonly package: string;
  /**
   * Who needs the program.
   * - `runtime`: containerd and what it starts, which need not be on this `PATH`.
   * - `daemon`: the daemon requires it.
   * - `optional`: the daemon runs without it.
   * - `test`: only tests and the demo start it.
   * - `peer`: tests and benchmarks compare with it.
   * - `systemd`: it is started only on hosts that systemd runs.
   * - `firewall`: it is started only on hosts that have it, and never installed for the daemon.
   * - `guests`: only `npm run test:hosts` starts it.
   * - `apps`: only the tests in `test/apps` start it.
   * - `arm64`: only `GUESTS=arm64 npm run test:hosts` starts it.
   * - `lint`: only `npm run lint` starts it.
   */
  readonly use:
    | 'runtime'
    | 'daemon'
    | 'optional'
    | 'systemd'
    | 'firewall'
    | 'test'
    | 'peer'
    | 'guests'
    | 'arm64'
    | 'apps'
    | 'lint';
  /** What does not work without it. */
  readonly without: string;
  /** Only needed on hosts where this path exists. */
  readonly where?: string;
  /** Our package only recommends the program, and installs without it. */
  readonly isRecommended?: true;
  readonly versionMin?: string;
}

/** Init binaries for `--init`. Static ones come first, because they run in any image. */
export const initPrograms = ['tini-static', 'docker-init', 'tini'];

const noNetworks = 'no container has a network';
const noContainers = 'no container runs';
const cutOff = "the host's firewall cuts containers off";
const noGuests = 'there are no virtual machines to test on';
const noSsh = 'tests cannot log in to hosts';
const noImages = 'there are no images to test with';

export const programs: readonly Program[] = [
  { name: 'containerd', package: 'containerd', use: 'runtime', without: noContainers },
  { name: 'runc', package: 'runc', use: 'runtime', without: noContainers },
  {
    name: 'crun',
    package: 'crun',
    use: 'optional',
    without: 'runc starts the containers, which takes longer',
    isRecommended: true,
  },
  { name: 'ip', package: 'iproute2', use: 'daemon', without: noNetworks },
  { name: 'bridge', package: 'iproute2', use: 'daemon', without: noNetworks },
  {
    name: 'ss',
    package: 'iproute2',
    use: 'optional',
    without: 'clients that wait for a lost task are not reset, and the holder of a taken port is not named',
  },
  { name: 'nft', package: 'nftables', use: 'daemon', without: noNetworks },
  {
    name: 'conntrack',
    package: 'conntrack',
    use: 'optional',
    without: 'connections to tasks that have ended hang until they time out',
  },
  { name: 'modprobe', package: 'kmod', use: 'optional', without: 'virtual IPs of services may not work' },
  {
    name: 'haproxy',
    package: 'haproxy',
    use: 'optional',
    without: 'this node serves no routes',
    isRecommended: true,
    versionMin: '2.6',
  },
  {
    name: 'restic',
    package: 'restic',
    use: 'optional',
    without: 'this node makes and restores no scheduled backups as a manager',
    isRecommended: true,
    versionMin: '0.14',
  },
  { name: 'rsync', package: 'rsync', use: 'optional', without: 'no volume moves to or from this node' },
  { name: 'wg', package: 'wireguard-tools', use: 'optional', without: 'this node cannot encrypt the data path' },
  {
    name: 'tini-static',
    or: initPrograms,
    package: 'tini',
    use: 'optional',
    without: 'services with --init are rejected',
  },
  {
    name: 'apparmor_parser',
    package: 'apparmor',
    use: 'optional',
    without: 'containers run without AppArmor, which this kernel has',
    where: '/sys/module/apparmor',
  },
  ...['systemctl', 'journalctl', 'systemd-notify'].map(
    (name): Program => ({
      name,
      package: 'systemd',
      use: 'systemd',
      without: 'the unit does not start',
      where: '/run/systemd/system',
    }),
  ),
  { name: 'iptables', package: 'iptables', use: 'firewall', without: cutOff, where: '/usr/sbin/iptables' },
  { name: 'ip6tables', package: 'iptables', use: 'firewall', without: cutOff, where: '/usr/sbin/ip6tables' },
  { name: 'firewall-cmd', package: 'firewalld', use: 'firewall', without: cutOff, where: '/usr/bin/firewall-cmd' },
  { name: 'containerd-shim-runc-v2', package: 'containerd', use: 'test', without: noContainers },
  { name: 'ctr', package: 'containerd', use: 'test', without: 'tests cannot look at containers' },
  { name: 'docker-registry', package: 'docker-registry', use: 'test', without: noImages },
  { name: 'nginx', package: 'nginx-light', use: 'test', without: noImages },
  { name: 'busybox', package: 'busybox-static', use: 'test', without: noImages },
  { name: 'buildah', package: 'buildah', use: 'test', without: 'no image is built from a folder' },
  // The daemon uses it only where the kernel has no WireGuard.
  { name: 'wireguard-go', package: 'wireguard-go', use: 'test', without: 'test hosts have no tunnel' },
  { name: 'tcpdump', package: 'tcpdump', use: 'test', without: 'tests cannot see what crosses between hosts' },
  { name: 'pebble', package: 'pebble', use: 'test', without: 'no real CA issues certificates' },
  { name: 'pebble-challtestsrv', package: 'pebble', use: 'test', without: 'that CA resolves no names' },
  { name: 'unbound', package: 'unbound', use: 'test', without: 'no real resolver asks for a wildcard' },
  { name: 'curl', package: 'curl', use: 'test', without: 'tests cannot ask published ports' },
  { name: 'rsyslogd', package: 'rsyslog', use: 'test', without: 'no real server reads what nodes send' },
  { name: 'pgrep', package: 'procps', use: 'test', without: 'tests cannot look at processes' },
  { name: 'sysctl', package: 'procps', use: 'test', without: 'tests cannot change settings of the kernel' },
  { name: 'git', package: 'git', use: 'test', without: 'the rules about this repository are not checked' },
  { name: 'shellcheck', package: 'shellcheck', use: 'lint', without: 'shell scripts are not linted' },
  { name: 'pyflakes3', package: 'pyflakes3', use: 'lint', without: 'Python programs are not linted' },
  { name: 'debootstrap', package: 'debootstrap', use: 'peer', without: 'nothing is tried with Debian 13' },
  { name: 'ssh', package: 'openssh-client', use: 'test', without: noSsh },
  { name: 'ssh-keygen', package: 'openssh-client', use: 'test', without: noSsh },
  { name: 'ssh-agent', package: 'openssh-client', use: 'peer', without: noSsh },
  { name: 'ssh-add', package: 'openssh-client', use: 'peer', without: noSsh },
  { name: 'sshd', package: 'openssh-server', use: 'peer', without: noSsh },
  { name: 'sudo', package: 'sudo', use: 'peer', without: noSsh },
  { name: 'zsh', package: 'zsh', use: 'peer', without: 'its completion is not tried' },
  { name: 'fish', package: 'fish', use: 'peer', without: 'its completion is not tried' },
  { name: 'mandoc', package: 'mandoc', use: 'peer', without: 'the man pages are not checked' },
  { name: 'apparmor_parser', package: 'apparmor', use: 'peer', without: 'the profile of containers is not compiled' },
  { name: 'dockerd', package: 'docker.io', use: 'peer', without: 'nothing is compared with Docker Swarm' },
  { name: 'docker', package: 'docker.io', use: 'peer', without: 'nothing is compared with Docker Swarm' },
  { name: 'chromium', package: 'chromium', use: 'peer', without: 'the dashboard is not tried in a browser' },
  { name: 'docker-proxy', package: 'docker.io', use: 'peer', without: 'dockerd publishes no ports' },
  { name: 'iptables', package: 'iptables', use: 'peer', without: 'dockerd has no networks' },
  // It is named by its path, because an Ansible from pip does not see the system's Python modules.
  { name: '/usr/bin/ansible-playbook', package: 'ansible', use: 'peer', without: 'its modules are not tried' },
  { name: 'prometheus', package: 'prometheus', use: 'peer', without: 'its service discovery is not tried' },
  { name: 'skopeo', package: 'skopeo', use: 'peer', without: 'its pushes and archives are not tried' },
  { name: 'podman', package: 'podman', use: 'peer', without: 'its builds are not tried' },
  { name: 'pg_ctlcluster', package: 'postgresql', use: 'peer', without: 'no real database is moved' },
  { name: 'mkfs.xfs', package: 'xfsprogs', use: 'peer', without: 'no volume moves on XFS' },
  { name: 'mkfs.btrfs', package: 'btrfs-progs', use: 'peer', without: 'no volume moves on btrfs' },
  { name: 'keepalived', package: 'keepalived', use: 'peer', without: 'no floating address is tried' },
  { name: 'faketime', package: 'faketime', use: 'peer', without: 'no wrong clock is tried' },
  { name: 'iperf3', package: 'iperf3', use: 'peer', without: 'the tunnel is not measured' },
  { name: 'goaccess', package: 'goaccess', use: 'peer', without: 'its reports of the access log are not tried' },
  { name: 'wrk', package: 'wrk', use: 'peer', without: 'routes are not measured' },
  { name: 'rclone', package: 'rclone', use: 'peer', without: 'no real volume plugin is tried' },
  { name: 'fusermount', package: 'fuse3', use: 'peer', without: 'rclone mounts nothing' },
  { name: 'fusermount3', package: 'fuse3', use: 'peer', without: 'newer versions of rclone mount nothing' },
  { name: 'runsc', package: 'runsc', use: 'peer', without: 'gVisor is not tried' },
  { name: 'rpc.nfsd', package: 'nfs-kernel-server', use: 'peer', without: 'NFS is not tried' },
  { name: 'journalctl', package: 'systemd', use: 'peer', without: 'the log driver journald is not tried' },
  {
    name: 'linux.uml',
    package: 'user-mode-linux',
    use: 'peer',
    without: 'encrypted networks are tried only where the kernel has IPsec ESP',
    where: '/lib64/ld-linux-x86-64.so.2',
  },
  { name: 'debootstrap', package: 'debootstrap', use: 'apps', without: noImages },
  { name: 'debootstrap', package: 'debootstrap', use: 'guests', without: noGuests },
  { name: 'mke2fs', package: 'e2fsprogs', use: 'guests', without: noGuests },
  { name: 'qemu-system-x86_64', package: 'qemu-system-x86', use: 'guests', without: noGuests },
  { name: 'qemu-img', package: 'qemu-utils', use: 'guests', without: noGuests },
  { name: 'faketime', package: 'faketime', use: 'guests', without: noGuests },
  { name: 'dnsmasq', package: 'dnsmasq-base', use: 'guests', without: noGuests },
  { name: 'qemu-system-aarch64', package: 'qemu-system-arm', use: 'arm64', without: noGuests },
];

/** Finds the path of a program. Returns undefined if `PATH` has none. */
export function findProgram(name: string): string | undefined {
  if (name.startsWith('/')) return isExecutable(name) ? name : undefined;
  const folders = (process.env['PATH'] ?? '').split(delimiter).filter((folder) => folder !== '');
  return folders.map((folder) => join(folder, name)).find(isExecutable);
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

/** Whether this host needs the program. */
export function isNeeded({ where }: Program): boolean {
  return where === undefined || existsSync(where);
}

/** Returns the `apt-get install` command for the packages of these programs, each named once. */
export function installCommand(wanted: readonly Program[]): string {
  const packages = [...new Set(wanted.map((program) => program.package))];
  // wireguard-tools recommends a kernel, which apt would add to a host whose own kernel is not
  // Debian's.
  const options = packages.includes('wireguard-tools') ? ['--no-install-recommends'] : [];
  return ['apt-get install', ...options, ...packages].join(' ');
}

/** Returns the message that a program is not installed, with the command that installs it. */
export function notInstalled(name: string): string {
  const known = programs.filter((program) => program.name === name);
  return `${name} is not installed${known.length === 0 ? '' : `: ${installCommand(known)}`}`;
}

/** The programs of a host that runs the daemon. */
export const hostPrograms = programs.filter(({ use }) => ['runtime', 'daemon', 'optional'].includes(use));

export interface HostFacts {
  /** containerd's socket exists, so its programs count as installed. */
  readonly hasContainerd: boolean;
  readonly find?: (name: string) => string | undefined;
}

/**
 * Returns a warning for each missing optional program. Errors: `failed_precondition` if a required
 * one is missing, naming all missing programs and the install command.
 */
export function checkPrograms({ hasContainerd, find = findProgram }: HostFacts): readonly string[] {
  const isThere = ({ name, or = [], use }: Program) =>
    (use === 'runtime' && hasContainerd) || [name, ...or].some((one) => find(one) !== undefined);
  const missing = hostPrograms.filter((program) => isNeeded(program) && !isThere(program));
  const lines = missing.map(({ name, without }) => `${name} is missing: ${without}`);
  if (missing.some(({ use }) => use !== 'optional')) {
    const text = `This host lacks programs that the daemon starts. ${lines.join('; ')}. Install them: ${installCommand(missing)}`;
    throw new ClusterError('failed_precondition', text);
  }
  return missing.map((program, at) => `${lines[at]} (${installCommand([program])})`);
}
