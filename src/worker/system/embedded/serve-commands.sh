#!/bin/sh
# Runs the daemon's commands, one at a time. It interprets none of their words.
#
# Request:  a line with the kind of input and each word's number of lines, and then those lines.
# Response: stdout, exit code and stderr, each terminated by NUL.
# Input:    `file` is descriptor 3, and `live` is whatever follows the request.

newline='
'
exec 4>&1
while read -r input line_counts; do
  set --
  for line_count in $line_counts; do
    IFS= read -r word || exit
    while [ "$line_count" -gt 1 ]; do
      IFS= read -r line || exit
      word=$word$newline$line
      line_count=$((line_count - 1))
    done
    set -- "$@" "$word"
  done
  case $input in
    file) errors=$(exec "$@" 2>&1 >&4 4>&- </proc/self/fd/3 3<&-) ;;
    live) errors=$(exec "$@" 2>&1 >&4 4>&- 3<&-) ;;
  esac
  printf '\0%d\0%s\0' $? "$errors"
done
