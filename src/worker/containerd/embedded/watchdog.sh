#!/bin/sh
# Kills the processes of a cgroup at a deadline, which a file has in seconds since the boot. It ends
# when they are dead, or when the file or the cgroup is gone.
deadline_file=$1 cgroup=$2

while [ -d "$cgroup" ] && read -r deadline <"$deadline_file"; do
  IFS=. read -r now _ </proc/uptime
  if [ "$now" -ge "$deadline" ]; then
    # Pid 0 is a process of another pid namespace.
    pids=$(grep -rhvx --include=cgroup.procs 0 "$cgroup")
    [ -n "$pids" ] || exit
    # shellcheck disable=SC2086 # a word for each pid
    kill -KILL $pids
  fi
  sleep 1
done
