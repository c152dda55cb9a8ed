#!/usr/bin/perl
# Makes hard links for snapshot.sh. `ln` would take a process for each.
#
# Input: pairs of an existing path and a new one, each path terminated by NUL.
use strict;

$/ = "\0";
while (my $existing_path = <STDIN>) {
  my $new_path = <STDIN>;
  chomp($existing_path, $new_path);
  link($existing_path, $new_path) or die "$new_path: $!\n";
}
