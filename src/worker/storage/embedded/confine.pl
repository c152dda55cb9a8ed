#!/usr/bin/perl
# Runs a command on the files of a volume, which cannot lead it elsewhere. A container may swap a
# folder for a link at any time. So `_data` gets a mount on which the kernel follows no link, opens
# no device and runs no code. confined.ts starts this in a mount namespace of its own.
#
# Arguments: FOLDER   has `_data`; the command runs in it
#            SOCKET   the daemon's, which becomes descriptor 3; may be empty
#            SOURCE   another volume's files, which appear read-only in `source/_data`; may be empty
#            COMMAND...
use strict;
use Socket;

my ($SYS_MOUNT_SETATTR, $AT_FDCWD, $LOCK_EX) = (442, -100, 2);
my ($READ_ONLY, $NO_SUID, $NO_DEVICES, $NO_EXEC, $NO_SYMLINKS) = (0x1, 0x2, 0x4, 0x8, 0x200000);
my $CONFINED = $NO_SUID | $NO_DEVICES | $NO_EXEC | $NO_SYMLINKS;
my ($folder, $socket_name, $source, @command) = @ARGV;

# Binds a folder, and sets the flags itself: `mount` of Ubuntu 22.04 may not know `nosymfollow`.
sub bind_folder {
  my ($from, $to, $flags) = @_;
  system('mount', '-i', '--bind', $from, $to) == 0 or exit 1;
  my $attributes = pack 'Q4', $flags, 0, 0, 0;
  syscall($SYS_MOUNT_SETATTR, $AT_FDCWD, $to, 0, $attributes, length $attributes) == 0
    or die "copying a volume needs Linux 5.14: $!\n";
}

# The command inherits the descriptors up to this one: the socket (3) and the lock (4).
$^F = 4;

# When memory runs out, the kernel ends these programs first. With the daemon's score they would
# outlast the tasks.
if (open my $score, '>', '/proc/self/oom_score_adj') {
  print $score 1000;
  close $score;
}

chdir $folder or die "chdir: $!\n";
socket(my $daemon, AF_UNIX, SOCK_STREAM, 0) or die "socket: $!\n";
fileno($daemon) == 3 or die "socket: descriptor 3 is taken\n";
if ($socket_name ne '') {
  connect($daemon, pack_sockaddr_un($socket_name)) or die "connect: $!\n";
}

# This waits for the program of a daemon that has died.
open(my $lock, '<', '.') or die "open: $!\n";
flock($lock, $LOCK_EX) or die "flock: $!\n";

bind_folder('_data', '_data', $CONFINED);
bind_folder($source, 'source/_data', $CONFINED | $READ_ONLY) if $source ne '';
exec @command or die "exec: $!\n";
