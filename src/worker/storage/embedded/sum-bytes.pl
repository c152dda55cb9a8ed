#!/usr/bin/perl
# Prints the bytes that files have, without their holes, and counting each inode once.
#
# Input: a line `SIZE BLOCKS LINKS` for each name.
use strict;

my $BLOCK_BYTES = 512;
my $total_bytes = 0;
while (my $line = <STDIN>) {
  my ($size, $block_count, $link_count) = split ' ', $line;
  my $allocated = $block_count * $BLOCK_BYTES;
  # A file that has just been removed has no links.
  $total_bytes += ($size < $allocated ? $size : $allocated) / ($link_count || 1);
}
print int($total_bytes), "\n";
