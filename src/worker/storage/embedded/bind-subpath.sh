#!/bin/sh
# Binds a file or folder of a volume to an empty folder. It opens the subpath first, and then checks
# and mounts what it has open, so a symlink that a container swaps in meanwhile changes nothing.
volume=$1 subpath=$2 mount_point=$3

cd -P -- "$volume" || exit
# To open a pipe would block.
test -d "./$subpath" || test -f "./$subpath" || exit
exec 3<"./$subpath" || exit
opened=/proc/self/fd/3

# A file needs a file as its mount point.
if ! test -d $opened; then
  rmdir -- "$mount_point" || exit
  : >"$mount_point" || exit
fi

case "$(readlink $opened)/" in
  "$(pwd -P)"/*) exec mount -c --bind $opened "$mount_point" ;;
  *) echo outside >&2; exit 1 ;;
esac
