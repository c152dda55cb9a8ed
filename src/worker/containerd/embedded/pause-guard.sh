#!/bin/sh
# Thaws all containers below a cgroup if the daemon dies, which closes the standard input. A line
# there ends it without a thaw. `file` is the freezer's file of each cgroup, and `thawed` its value.
parent=$1 file=$2 thawed=$3

# "systemctl kill" signals every process of the unit.
trap '' HUP INT TERM
# The guard of a dead daemon has the lock until it has thawed, so it cannot end a later pause.
exec 9<"$parent/$file"
flock --timeout 30 9 || {
  echo 'the guard of an earlier pause has not ended' >&2
  exit 1
}
echo ready
read -r _ && exit
for path in "$parent"/*/"$file"; do
  echo "$thawed" >"$path"
done
