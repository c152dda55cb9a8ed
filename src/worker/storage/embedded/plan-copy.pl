#!/usr/bin/perl
# Removes the outdated copies, and lists what snapshot.sh has to copy. Because they go first, the
# disk never has a file twice, and no write reaches another name of a hard link.
#
# Argument: a list of originals.
# Input:    what `comm -3` says of `copied.list` and that list. A tab marks a record as new, and
#           the others are outdated.
# Writes:   new.list       the new records
#           folders.paths  the folders that the new files need
#           small.paths    the files to copy
#           large.paths    the same, from 10 MB
#           links.paths    pairs of a copy and a further name for it
use strict;

my $LARGE_BYTES = 10_000_000;
my ($originals_list) = @ARGV;
$/ = "\0";

my %outputs;
for my $name (qw(new.list folders.paths small.paths large.paths links.paths)) {
  open($outputs{$name}, '>', $name) or die "$name: $!\n";
}

sub append {
  my $name = shift;
  print { $outputs{$name} } "$_\0" for @_;
}

sub plan_copy {
  my ($path, $shape) = @_;
  my ($size) = $shape =~ /^f(?::\d+){3}:(\d+)/;
  append(($size // 0) >= $LARGE_BYTES ? 'large.paths' : 'small.paths', $path);
}

my (@outdated_folders, %is_current_folder);
# The new names of inodes that have several: identity => path => shape.
my %new_names;
my $last_parent = '';

while (my $record = <STDIN>) {
  chomp $record;
  my $is_new = $record =~ s/^\t//;
  my ($path, $shape, $identity) = split m{//}, $record;
  my $is_folder = $shape =~ /^d/;
  if (!$is_new) {
    if ($is_folder) { push @outdated_folders, $path }
    else { unlink $path or die "$path: $!\n" }
    next;
  }
  append('new.list', $record);
  if ($is_folder) {
    $is_current_folder{$path} = 1;
    next;
  }
  my $parent = $path =~ s{/[^/]*\z}{}r;
  append('folders.paths', $parent) if $parent ne $last_parent;
  $last_parent = $parent;
  my $has_one_name = $identity =~ /^1:/;
  if ($has_one_name) { plan_copy($path, $shape) }
  else { $new_names{$identity}{$path} = $shape }
}

# A folder that has only changed stays, with its files. The others go, the deepest first.
for my $folder (sort { length $b <=> length $a } @outdated_folders) {
  next if $is_current_folder{$folder};
  rmdir $folder or die "$folder: $!\n";
}

# An inode with a name that is not new has its copy already: identity => path.
my %copied_name;
open(my $originals, '<', $originals_list) or die "$originals_list: $!\n";
while (%new_names and defined(my $record = <$originals>)) {
  chomp $record;
  my ($path, undef, $identity) = split m{//}, $record;
  $copied_name{$identity} = $path if $new_names{$identity} and !$new_names{$identity}{$path};
}

# Of the names of one inode, at most one is copied. The others become links to it.
while (my ($identity, $shapes) = each %new_names) {
  for my $path (keys %$shapes) {
    if (exists $copied_name{$identity}) {
      append('links.paths', $copied_name{$identity}, $path);
    } else {
      plan_copy($path, $shapes->{$path});
      $copied_name{$identity} = $path;
    }
  }
}

# A full disk may show only now.
for my $output (values %outputs) {
  close $output or die "$!\n";
}
