# Prints which share of a file's pages in a process counts for the daemon's unit: PID FILE_NAME.
use strict;

my ($pid, $name) = @ARGV;
my $unit = (stat '/sys/fs/cgroup/system.slice/tscluster.service')[1];
open my $maps, '<', "/proc/$pid/maps" or die $!;
open my $pages, '<:raw', "/proc/$pid/pagemap" or die $!;
open my $owners, '<:raw', '/proc/kpagecgroup' or die $!;

sub read_entry {
  my ($file, $index) = @_;
  sysseek $file, 8 * $index, 0;
  sysread $file, my $entry, 8;
  return unpack 'Q', $entry;
}

my ($present, $protected) = (0, 0);
while (<$maps>) {
  my ($from, $to) = m{^(\w+)-(\w+) r-x.*/\Q$name\E} or next;
  for my $page (hex($from) >> 12 .. (hex($to) >> 12) - 1) {
    my $entry = read_entry($pages, $page);
    next unless $entry >> 63;
    $present++;
    $protected++ if read_entry($owners, $entry & ((1 << 55) - 1)) == $unit;
  }
}
print $protected / $present;
