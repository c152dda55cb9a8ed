#!/bin/sh
# Brings `_data` to the state of `source/_data`, and leaves little of that work for the pause:
# design/volumes.md. snapshot.ts runs it under confine.pl, once for each step at the end of this
# file.
#
# cp copies the bytes, by a reflink where it can. rsync then sets what cp cannot set on a folder
# alone, or drops in silence: owners, modes, ACLs and attributes.
#
# A list is a file of sorted records `PATH//SHAPE//IDENTITY`, each terminated by NUL.
#   SHAPE     type:mode:owner:group:size:mtime, with a size only for a regular file.
#             A right copy has the shape of its original.
#   IDENTITY  links:device:inode:ctime. Any change of an original changes its identity.
#
# Two lists pass from one step to the next:
#   copied.list  all that is in `_data`, each with the record of the original that it equals
#   paused.list  the originals during the pause
#
# Commands write files or use `run_pipeline`, because a pipe would hide their failure.

step=$1
# A file has settled if its ctime is no later than this.
settled_at=$2
# The texts of the files with these names.
common_sh=$3 plan_copy_pl=$4 make_links_pl=$5 match_copies_pl=$6 sum_bytes_pl=$7
eval "$common_sh"

# Another disk may keep no fractions of a second.
mtime_format=%Ts
[ "$(stat -c %d _data)" != "$(stat -c %d source/_data)" ] || mtime_format=%T@

# list_files FOLDER IDENTITY_FORMAT LIST [FIND_TEST...]
# Writes the list of FOLDER/_data. If find fails, the list still has what it has found.
list_files() {
  folder=$1 identity_format=$2 list=$3
  shift 3
  (
    cd "$folder" && find _data "$@" \( \
      -type f -printf "%p//f:%m:%U:%G:%s:$mtime_format//$identity_format\0" \
      -o -printf "%p//%y:%m:%U:%G:%Ts//$identity_format\0" \)
  ) >"$list"
  find_code=$?
  sort_bounded -z -T . -o "$list" "$list" && return "$find_code"
}

# list_originals LIST [FIND_TEST...]
list_originals() {
  list_files source %n:%D:%i:%C@ "$@"
}

# list_settled_originals LIST
# Lists what is worth copying before the pause. Without a reliable ctime, rsync reads these files
# again in the pause. So large ones are then left to the pause's cp, which skips their holes.
list_settled_originals() {
  has_reliable_ctime source/_data || set -- "$@" -size -1025M
  list_originals "$@" ! -newerct "@$settled_at" 2>/dev/null
}

# copy_bytes [XARGS_FLAG...] <PATHS
# With -R, cp does not read a pipe that has taken a file's place.
copy_bytes() {
  (cd source && xargs -0 -r "$@" cp -RP --reflink=auto --preserve=timestamps --parents -t ..)
}

# copy_changes LIST
# Removes and copies files until `_data` has those of LIST. plan-copy.pl writes `new.list` and the
# files of paths.
copy_changes() {
  comm -z -3 copied.list "$1" >differences &&
    perl -e "$plan_copy_pl" "$1" <differences &&
    xargs -0 -r mkdir -p <folders.paths &&
    copy_bytes <small.paths &&
    copy_bytes -n 1 -P 2 <large.paths &&
    perl -e "$make_links_pl" <links.paths
}

# complete_copies LIST [RSYNC_FLAG...]
# Gives the copies their metadata. It also copies, in place, a file that cp has missed.
complete_copies() {
  sed -z 's,//.*,,' "$1" >rsync.paths || return
  shift
  rsync --archive --hard-links --acls -XX --numeric-ids --modify-window=-1 --inplace --sparse \
    --from0 --files-from=rsync.paths "$@" source/ ./ >/dev/null
}

# Writes `unchanged.list`, the originals that are as they were before cp read them, and completes
# their copies. It fails if files change under rsync. Any other failure ends the script.
complete_unchanged() {
  list_settled_originals after.list
  comm -z -12 before.list after.list >unchanged.list || exit
  run_briefly complete_copies unchanged.list --ignore-missing-args 2>complaints
  # 24: files have vanished. 23: some were not completed, and rsync does not say which.
  case $? in
    0 | 24) return 0 ;;
    23) return 1 ;;
    *) cat complaints >&2; exit 1 ;;
  esac
}

# record_copied LIST
# Writes `copied.list`, and removes each copy whose path and shape LIST lacks. `found.list` has what
# it found in `_data`, with the identity `copyINODE`.
record_copied() {
  list_files . copy%i found.list &&
    sort_bounded -z -m -T . "$1" found.list >merged.list &&
    perl -e "$match_copies_pl" <merged.list >copied.list
}

# count_inodes LIST
count_inodes() {
  run_stage sed -z 's,.*//,,' "$1" | run_stage sort_bounded -z -u -T . |
    run_stage tr -cd '\0' | wc -c
}

# Step 1 prints the bytes that a copy without reflinks takes. Tasks run, so find may fail. The
# sum is then too low, and the daemon still stops the copy before the disk is full.
measure() {
  find source/_data -type f -printf '%s %b %n\n' 2>/dev/null | perl -e "$sum_bytes_pl"
}

# Step 2 copies the files that have settled, while tasks run. What fails or changes meanwhile is
# left to the pause.
copy_before_pause() {
  : >copied.list || exit
  list_settled_originals before.list
  # This write-protects mapped pages, so that their next write changes the ctime.
  sync -f source/_data || exit
  copy_changes before.list 2>/dev/null
  # This keeps the writing of the copy out of the pause.
  sync -f _data || exit
  # Try twice. If files still change, the pause copies everything.
  complete_unchanged || complete_unchanged || : >unchanged.list || exit
  run_briefly record_copied unchanged.list || exit
  rm before.list after.list unchanged.list found.list merged.list differences
}

# Step 3 copies the rest. No task runs, so every failure counts.
copy_in_pause() {
  run_briefly list_originals paused.list || exit
  run_briefly copy_changes paused.list || exit
  run_briefly complete_copies new.list || exit
  if ! has_reliable_ctime source/_data; then
    comm -z -12 copied.list paused.list >unchanged.list || exit
    run_briefly complete_copies unchanged.list --checksum
  fi
}

# Step 4 prints `equal` if the copy is as the pause has listed it. The number of inodes stands for
# the hard links.
verify() {
  run_briefly record_copied paused.list || exit
  original_count=$(run_pipeline count_inodes paused.list) || exit
  copy_count=$(run_pipeline count_inodes found.list) || exit
  if cmp -s paused.list copied.list && [ "$original_count" -eq "$copy_count" ]; then
    echo equal
  fi
}

"$step"
