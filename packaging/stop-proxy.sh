#!/bin/sh
# Runs when the program is removed. HAProxy outlives the daemon, and has the sites' keys.
for dir in /run/tscluster-*-proxy; do
  [ -d "$dir" ] || continue
  grep -lszxF "$dir/haproxy.cfg" /proc/[0-9]*/cmdline | while IFS=/ read -r _ _ pid _; do
    if grep -sqzx -e -D "/proc/$pid/cmdline"; then kill -KILL "$pid"; fi
  done
  rm -rf "$dir"
done
