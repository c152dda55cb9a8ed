#!/usr/bin/perl
# Keeps the copies that have the path and shape of an original, and removes all other files.
#
# Input:  the lists of originals and of copies (snapshot.sh), merged. The identity of an original
#         begins with a digit and that of a copy with `copy`, so a right copy follows its original.
# Output: a record for each copy that stays.
use strict;

$/ = "\0";
my $last_original = '';
while (my $record = <STDIN>) {
  my ($path, $shape, $identity) = split m{//}, $record;
  if ($identity !~ /^copy/) {
    $last_original = $record;
  } elsif (index($last_original, "$path//$shape//") == 0) {
    print $last_original;
  } elsif ($shape =~ /^d/) {
    # The folder may contain right copies. No original has this record, so it counts as outdated.
    print $record;
  } else {
    unlink $path or die "$path: $!\n";
  }
}
