#!/bin/sh
# The functions that snapshot.sh and move.sh share.

# Sorts in bounded memory. By itself `sort` takes 190 MB for a million names, which a small host
# does not have. With a limit it uses temporary files.
sort_bounded() {
  sort -S 32M "$@"
}

# Tells whether every write in the folder $1 changes a ctime. On other file systems, such as tmpfs,
# a write through a memory map may not. `stat` calls ext4 "ext2/ext3".
has_reliable_ctime() {
  case $(stat -f -c %T "$1") in
    ext2/ext3 | xfs | btrfs) return 0 ;;
    *) return 1 ;;
  esac
}

# Runs a function with pipes, and fails if one of its `run_stage` commands does. Not every sh has
# `pipefail`, so descriptor 6 takes their failures around the pipes.
run_pipeline() {
  { failures=$("$@" 6>&1 >&7); } 7>&1 && [ -z "$failures" ]
}

run_stage() {
  "$@" || echo failed >&6
}

# Runs a command that may complain of each file, and passes on only its first three lines.
# Descriptor 5 takes its exit code around the pipe.
run_briefly() {
  exit_code=$({ { "$@"; echo $? >&5; } 2>&1 | sed -n 1,3p >&2; } 5>&1)
  return "${exit_code:-1}"
}
