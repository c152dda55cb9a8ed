#!/usr/bin/perl
# Changes the current folder as a careless task would. Usage: random-writer.pl SEED ARCH ACL
#
# It fills the folder, and then obeys the lines `run` and `pause`, each of which it repeats. The seed
# decides the changes, and the machine decides which step of a copy each of them meets.
use strict;
use warnings;

my ($seed, $architecture, $acl) = @ARGV;
my ($mmap, $read, $setxattr, $removexattr) = $architecture eq 'x64' ? (9, 0, 188, 197) : (222, 63, 5, 14);
my @names = ('a' .. 'p', 'a.b', 'a b', '-rf', "line\nbreak", "\ttab", "\xff\xfe", '*', 'back\\slash', '0', 'n' x 120);
my (@folders, @files, @others, @pages);
my $count = 0;
srand $seed;

sub pick { $_[rand @_] }
sub pick_name { pick('.', @folders) . '/' . pick(@names) }
sub pick_file { pick(@files) // 'none' }
sub pick_file_or_folder { pick('.', @folders, @files) }
sub pick_entry { pick(@folders, @files, @others) // 'none' }
sub make_text { sprintf '%08d', $count }

sub list_folder {
  my ($folder) = @_;
  opendir(my $entries, $folder) or die "$folder: $!\n";
  return map { "$folder/$_" } sort grep { !/^\.\.?\z/ } readdir $entries;
}

sub scan {
  for my $path (list_folder(@_)) {
    lstat $path;
    if (-d _) { push @folders, $path; scan($path) }
    elsif (-f _) { push @files, $path }
    else { push @others, $path }
  }
}

sub remove {
  my ($path) = @_;
  return if !lstat $path or unlink $path;
  remove($_) for list_folder($path);
  rmdir $path;
}

sub create_file {
  my $path = pick_name();
  unlink $path;
  open(my $file, '>', $path) or return;
  syswrite $file, make_text() x pick(1, 1, 600, 2000);
  utime $count, $count, $file;
}

sub rewrite_with_same_size_and_time {
  open(my $file, '+<', pick_file()) or return;
  my $time = (stat $file)[9];
  syswrite $file, make_text();
  utime $time, $time, $file;
}

sub map_file {
  open(my $file, '+<', pick_file()) or return;
  my $page = syscall $mmap, 0, 4096, 3, 1, fileno $file, 0;
  $page != -1 or die "mmap: $!\n";
  $pages[@pages < 8 ? @pages : rand @pages] = $page;
}

# Perl cannot write to an address, but it can have the kernel read a pipe into it.
sub write_mapped_page {
  pipe(my $from, my $to) or die "pipe: $!\n";
  syswrite $to, make_text();
  syscall $read, fileno $from, pick(@pages), 8 if @pages;
}

sub set_attribute {
  my ($path, $name, $value) = (pick_file_or_folder(), @_);
  rand() < 0.8 ? syscall $setxattr, $path, $name, $value, length $value, 0 : syscall $removexattr, $path, $name;
}

sub swap {
  my ($one, $other) = (pick(@_), pick(@_));
  return if !@_;
  rename $one, 'swapped' and rename $other, $one and rename 'swapped', $other;
}

# A change that the kernel refuses, such as a folder's move into itself, is simply left out.
my @changes = (
  (\&create_file) x 6,
  (\&rewrite_with_same_size_and_time, \&write_mapped_page) x 3,
  \&map_file,
  sub { mkdir pick_name() },
  sub { link pick_file(), pick_name() },
  sub { symlink pick(@names), pick_name() },
  sub { rename pick_entry(), pick_name() },
  sub { swap(rand() < 0.3 ? @folders : (@folders, @files, @others)) },
  sub { remove(pick_entry()) },
  sub { truncate pick_file(), pick(0, 8, 5000, 100_000) },
  sub { chmod pick(0600, 0755, 02750, 04711), pick_file_or_folder() },
  sub { chown pick(0, 1234), pick(0, 5678), pick_file_or_folder() },
  sub { set_attribute(pick('user.note', 'trusted.note'), make_text()) },
  sub { set_attribute('system.posix_acl_' . pick('access', 'default'), pack 'H*', $acl) },
);

sub change {
  @folders = @files = @others = ();
  scan('.');
  $count++;
  pick(@changes)->();
}

change() for 1 .. 400;
vec(my $input = '', fileno STDIN, 1) = 1;
while (sysread STDIN, my $command, 16) {
  if ($command eq "pause\n") {
    # On any machine, these meet files that have been copied.
    change() for 1 .. 20;
    syswrite STDOUT, $command;
    next;
  }
  syswrite STDOUT, $command;
  # It slows down, or a slow machine would leave no file unchanged.
  my $rest_seconds = 0.002;
  change() until select(my $ready = $input, undef, undef, $rest_seconds *= 1.05);
}
