#!/usr/bin/perl
# Starts Node.js on the host's files, and changes its root to a container's when it asks:
# copy-root.ts says why. Load no module after `setns`, since it would be the container's.
#
# Arguments: NUMBERS    of five system calls on this architecture
#            NAMESPACE  a path of the container's mount namespace
#            FOLDER     in which the command starts
#            COMMAND... gets the descriptor of a socket as a further argument
#
# On that socket, the first line asks for the container's root. Each further line,
# `PATH_IN_HEX MODE DEVICE`, asks for a `mknod`. An answer is one byte: 0, or the error's number.
use strict;

my ($numbers, $namespace_path, $start_folder, @command) = @ARGV;
# `syscall` passes a string as a pointer, and `+ 0` makes it a number.
my ($SYS_SETNS, $SYS_UNSHARE, $SYS_UMOUNT2, $SYS_CLONE, $SYS_MKNODAT) =
  map { $_ + 0 } split ' ', $numbers;
# It has one number everywhere, and needs Linux 5.12.
my $SYS_MOUNT_SETATTR = 442;
my ($CLONE_NEWNS, $CLONE_FS, $SIGCHLD) = (0x20000, 0x200, 17);
my ($AT_FDCWD, $AT_RECURSIVE) = (-100, 0x8000);
my ($NOSUID_NODEV_NOEXEC, $MS_PRIVATE, $DETACH_NOFOLLOW) = (14, 1 << 18, 10);
my ($AF_UNIX, $SOCK_STREAM) = (1, 1);

opendir(my $host_root, '/') or die "open: $!\n";
opendir(my $host_proc, '/proc') or die "open: $!\n";
open(my $namespace, '<', $namespace_path) or die "open: $!\n";

# 1. Make a private copy of the container's mounts, volumes and tmpfs included. Nothing in it can be
# run or mapped as code, and no device can be opened.
syscall($SYS_SETNS, fileno $namespace, $CLONE_NEWNS) == 0 or die "setns: $!\n";
syscall($SYS_UNSHARE, $CLONE_NEWNS) == 0 or die "unshare: $!\n";
my $root = '/';
my $attributes = pack 'Q4', $NOSUID_NODEV_NOEXEC, 0, $MS_PRIVATE, 0;
syscall($SYS_MOUNT_SETATTR, $AT_FDCWD, $root, $AT_RECURSIVE, $attributes, length $attributes) == 0
  or die "mount_setattr: $!\n";

# 2. Unmount every procfs, whose links lead to the files of other processes, and the other file
# systems whose files do not have the size that they state. Each takes the mounts below it along, so
# the table is read anew.
chdir $host_proc or die "chdir: $!\n";
while (1) {
  open(my $mount_table, '<', 'self/mountinfo') or die "mountinfo: $!\n";
  my ($mount_point) = map { /^(?:[^ ]* ){4}([^ ]+) .* - (?:proc|sysfs|mqueue) / } <$mount_table>;
  last if !defined $mount_point;
  # The table has octal escapes, such as \040 for a space.
  $mount_point =~ s/\\([0-7]{3})/chr oct $1/ge;
  syscall($SYS_UMOUNT2, $mount_point, $DETACH_NOFOLLOW) == 0 or die "umount: $!\n";
}

# 3. Go back to the host's root, and split into two processes that share one root. The parent
# becomes Node.js.
opendir(my $container_root, '/') or die "chroot: $!\n";
chdir $host_root and chroot '.' and chdir $start_folder or die "chroot: $!\n";
# The command inherits the descriptors that are opened from here on, and none of those above.
$^F = 1000;
socketpair(my $child_end, my $command_end, $AF_UNIX, $SOCK_STREAM, 0) or die "socketpair: $!\n";
my $child_pid = syscall($SYS_CLONE, $CLONE_FS | $SIGCHLD, 0, 0, 0, 0);
$child_pid >= 0 or die "clone: $!\n";
if ($child_pid > 0) {
  close $child_end;
  exec { $command[0] } @command, fileno $command_end;
  die "exec: $!\n";
}

# 4. The child changes that root when Node.js asks, and later calls `mknod` for it.
close $command_end;
defined <$child_end> or exit;
chdir $container_root and chroot '.' or die "chroot: $!\n";
syswrite $child_end, chr 0;
while (my $request = <$child_end>) {
  my ($path_in_hex, $mode, $device) = split ' ', $request;
  my $path = pack 'H*', $path_in_hex;
  my $result = syscall($SYS_MKNODAT, $AT_FDCWD, $path, $mode + 0, $device + 0);
  syswrite $child_end, chr($result == 0 ? 0 : $! + 0);
}
