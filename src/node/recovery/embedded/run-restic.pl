#!/usr/bin/perl
# Runs restic for restic/process.ts, and never lets it take a cut input for a whole one.
#
# Arguments: SOCKET NICENESS RESTIC_ARGUMENT...
#
# The daemon's socket brings frames, each with its length in four bytes: the environment, the pieces
# of the input, and an empty frame. restic's output goes to that socket, and its errors to stdout.
#
# This process starts restic and a feeder. restic takes any end of its input for success, so only
# the empty frame closes that pipe. Both this process and the feeder hold it, in case one is killed.
use strict;
use Socket;

my ($F_SETPIPE_SZ, $PRIO_PROCESS) = (1031, 0);
my $PIPE_BYTES = 1 << 20;
my $SECONDS_TO_UNLOCK = 5;
my ($socket_path, $niceness, @restic_arguments) = @ARGV;
my $parent_pid = $$;
my ($daemon, $input_reader, $input_writer);

# Reads so many bytes from the daemon. Returns undef if the socket closes first.
sub read_bytes {
  my ($size) = @_;
  my $bytes = '';
  while (length($bytes) < $size) {
    sysread($daemon, $bytes, $size - length($bytes), length($bytes)) or return undef;
  }
  return $bytes;
}

sub read_frame {
  my $header = read_bytes(4) // return undef;
  return read_bytes(unpack 'N', $header);
}

sub become_restic {
  # If memory runs out, the kernel ends restic before any container.
  if (open my $score, '>', '/proc/self/oom_score_adj') {
    print $score 1000;
    close $score;
  }
  setpriority($PRIO_PROCESS, 0, $niceness) if $niceness;
  open STDERR, '>&', \*STDOUT;
  open STDOUT, '>&', $daemon;
  open STDIN, '<&', $input_reader;
  exec 'restic', @restic_arguments or die "exec: $!\n";
}

# Closes the feeder's end of the input, and has the parent close its own. It repeats the signal
# until the socket closes, because Perl leaves one that comes just before `wait` unhandled until the
# next.
sub end_input {
  close $input_writer;
  my $watched = '';
  vec($watched, fileno $daemon, 1) = 1;
  while (kill 'USR1', $parent_pid) {
    last if select(my $readable = $watched, undef, undef, 0.1);
  }
}

# Passes the input on. It never returns: the parent kills it when restic has ended.
sub become_feeder {
  my ($restic_pid) = @_;
  # A restic that fails closes its input before it says why, and the feeder has to outlive that.
  $SIG{PIPE} = 'IGNORE';
  while (defined(my $bytes = read_frame())) {
    if (length $bytes) { syswrite $input_writer, $bytes }
    else { end_input() }
  }
  # The daemon has hung up, or died. An interrupted restic can still remove its lock.
  kill 'INT', $restic_pid;
  sleep $SECONDS_TO_UNLOCK;
  kill 'KILL', $restic_pid;
  sleep while 1;
}

socket($daemon, AF_UNIX, SOCK_STREAM, 0) or die "socket: $!\n";
connect($daemon, pack_sockaddr_un($socket_path)) or die "connect: $!\n";
my $environment = read_frame() // exit 1;
%ENV = split /\0/, $environment, -1;

pipe($input_reader, $input_writer) or die "pipe: $!\n";
fcntl($input_writer, $F_SETPIPE_SZ, $PIPE_BYTES);
my $restic_pid = fork // die "fork: $!\n";
become_restic() if $restic_pid == 0;
close $input_reader;

$SIG{USR1} = sub { close $input_writer };
# To die alone would close the input, so a failure kills the whole process group.
my $feeder_pid = fork // kill 'KILL', 0;
become_feeder($restic_pid) if $feeder_pid == 0;

my $ended_pid = wait;
if ($ended_pid == $feeder_pid) {
  kill 'KILL', $restic_pid;
  wait;
} else {
  kill 'KILL', $feeder_pid;
}
my ($signal, $exit_code) = ($? & 127, $? >> 8);
die "it was killed\n" if $signal;
die "it ended with code $exit_code\n" if $exit_code;
