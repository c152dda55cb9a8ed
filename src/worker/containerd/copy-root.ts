/**
 * Starts a Node.js process whose root becomes a container's once it has loaded. The kernel then
 * resolves every link and `..` inside the container, however they change.
 *
 * Node.js has no `chroot`, and a program that starts after one would load the container's
 * libraries. So a few lines of Perl, which every Debian and Ubuntu has, make the system calls:
 *
 * 1. They make a private copy of the container's mounts, volumes and tmpfs included. Nothing in it
 *    can be run or mapped as code, and no device can be opened.
 * 2. They unmount every procfs, whose links lead to the files of other processes, and the other
 *    file systems whose files do not have the size that they state.
 * 3. They go back to the host's root and split into two processes that share one root. One becomes
 *    Node.js. The other changes that root when Node.js asks, and later calls `mknod` for it.
 */
import { installedPath, mainArgs } from '../../lib/installation.ts';
import type { CopyRequest } from '../../model/messages/node-stream.ts';

export interface CopyJob extends CopyRequest {
  /** Where the daemon listens for the archive. */
  readonly socket: string;
  /** The owner of what is unpacked. Absent: as the archive says. */
  readonly owner?: { readonly uid: number; readonly gid: number };
  readonly draftName: string;
  /** These two only choose the words of an error. */
  readonly hasReadOnlyRoot: boolean;
  readonly mounts: readonly string[];
}

/** The numbers of `setns`, `unshare`, `umount2`, `clone` and `mknodat`. */
const systemCalls: Readonly<Record<string, string>> = { x64: '308 272 166 56 259', arm64: '268 97 39 220 33' };

/** `mount_setattr` has one number everywhere, and needs Linux 5.12. */
const program = String.raw`
my ($numbers, $namespace, $home, @command) = @ARGV;
my ($setns, $unshare, $umount2, $clone, $mknodat, $mount_setattr) = map { $_ + 0 } split(' ', $numbers), 442;
my ($CLONE_NEWNS, $CLONE_FS, $SIGCHLD, $AT_FDCWD, $AT_RECURSIVE) = (0x20000, 0x200, 17, -100, 0x8000);
my ($NOSUID_NODEV_NOEXEC, $MS_PRIVATE, $DETACH_NOFOLLOW, $AF_UNIX, $SOCK_STREAM) = (14, 1 << 18, 10, 1, 1);
opendir(my $host, '/') and opendir(my $proc, '/proc') and open(my $mounts, '<', $namespace) or die "open: $!\n";
syscall($setns, fileno $mounts, $CLONE_NEWNS) == 0 or die "setns: $!\n";
syscall($unshare, $CLONE_NEWNS) == 0 or die "unshare: $!\n";
my ($root, $attributes) = ('/', pack 'Q4', $NOSUID_NODEV_NOEXEC, 0, $MS_PRIVATE, 0);
syscall($mount_setattr, $AT_FDCWD, $root, $AT_RECURSIVE, $attributes, 32) == 0 or die "mount_setattr: $!\n";
chdir $proc or die "chdir: $!\n";
while (1) {
  open(my $table, '<', 'self/mountinfo') or die "mountinfo: $!\n";
  my ($path) = map { /^(?:[^ ]* ){4}([^ ]+) .* - (?:proc|sysfs|mqueue) / } <$table> or last;
  $path =~ s/\\([0-7]{3})/chr oct $1/ge;
  syscall($umount2, $path, $DETACH_NOFOLLOW) == 0 or die "umount: $!\n";
}
opendir(my $container, '/') and chdir $host and chroot '.' and chdir $home or die "chroot: $!\n";
$^F = 1000;
socketpair(my $near, my $far, $AF_UNIX, $SOCK_STREAM, 0) or die "socketpair: $!\n";
my $pid = syscall($clone, $CLONE_FS | $SIGCHLD, 0, 0, 0, 0);
$pid >= 0 or die "clone: $!\n";
if ($pid > 0) { close $near; exec { $command[0] } @command, fileno $far; die "exec: $!\n"; }
close $far;
defined <$near> or exit;
chdir $container and chroot '.' or die "chroot: $!\n";
syswrite $near, chr 0;
while (<$near>) {
  my ($name, $mode, $device) = split;
  my $path = pack 'H*', $name;
  syswrite $near, chr(syscall($mknodat, $AT_FDCWD, $path, $mode + 0, $device + 0) == 0 ? 0 : $! + 0);
}`;

/**
 * The arguments for `env`. `namespace`: a path of the container's mount namespace. Undefined: the
 * system calls of this architecture are not known.
 */
export function copyCommand(namespace: string, job: CopyJob): readonly string[] | undefined {
  const numbers = systemCalls[process.arch];
  if (numbers === undefined) return undefined;
  // Caches of compiled code are written late, and would go into the container.
  const variables = [`PATH=${process.env['PATH'] ?? ''}`, 'NODE_DISABLE_COMPILE_CACHE=1', 'TSX_DISABLE_CACHE=1'];
  const perl = ['perl', '-e', program.replaceAll('\n', ' '), numbers, namespace, installedPath('')];
  return ['-i', ...variables, ...perl, process.execPath, ...mainArgs, '__copy', JSON.stringify(job)];
}
