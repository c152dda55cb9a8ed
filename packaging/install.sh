#!/bin/sh
# Installs or upgrades tscluster in @PREFIX@, or removes it.
set -eu
umask 022

prefix=@PREFIX@
lib=$prefix/lib/tscluster
archive=$(cd "$(dirname "$0")" && pwd)
source=$archive/files

fail() {
  echo "install.sh: $*" >&2
  exit 1
}

has_systemd() { [ -d /run/systemd/system ]; }

# Reads paths relative to the prefix.
remove_files() { while read -r file; do rm -f "$prefix/$file"; done; }

check_host() {
  [ -d "$source" ] || fail 'run the install.sh of an unpacked archive'
  [ ! -e /usr/lib/tscluster/node ] || fail 'the Debian package is installed: upgrade it with apt-get'
  "$source/lib/tscluster/node" --version >/dev/null ||
    fail 'this archive needs Linux on @ARCH@ with glibc 2.28 or newer, libstdc++ and libatomic'
  missing=
# shellcheck disable=SC2043 # packaging fills in the list
  for program in @PROGRAMS@; do
    PATH=$PATH:/usr/sbin:/sbin command -v "$program" >/dev/null || missing="$missing $program"
  done
  [ -z "$missing" ] || fail "these programs are missing:$missing. On Debian: @INSTALL@"
}

# A restart would put the new daemon beside nodes that it cannot share a cluster with.
check_running_version() {
  systemctl -q is-active tscluster.service 2>/dev/null || return 0
  running=$("$prefix/bin/tscluster" --version | sed 's/.* //')
  printf '%s\n' 0.10.0 "$running" | sort -CV ||
    fail "this host runs $running, and this release shares a cluster only with 0.10.0 or newer. Write a backup, and stop every older daemon, on the managers first. Then install and start tscluster on those nodes, on the workers first"
}

# Copies everything before it renames anything, so a full disk leaves the old version complete.
copy_files() {
  new=$source/lib/tscluster/manifest
  trap 'sed "s/$/.new/" "$new" | remove_files' EXIT
  sed 's|/[^/]*$||' "$new" | sort -u | while read -r folder; do mkdir -p "$prefix/$folder"; done
  while read -r file; do
    from=$archive/installed/$file
    [ -e "$from" ] || [ -L "$from" ] || from=$source/$file
    cp -P "$from" "$prefix/$file.new"
  done <"$new"
  sync -f "$lib"
  if [ -e "$lib/manifest" ]; then grep -vxFf "$new" "$lib/manifest" | remove_files; fi
  while read -r file; do mv -f "$prefix/$file.new" "$prefix/$file"; done <"$new"
  trap - EXIT
}

install_all() {
  check_host
  if [ -e "$lib/manifest" ]; then is_first=false; else is_first=true; fi
  $is_first || check_running_version
  copy_files
  "$lib/configure.sh"
  if $is_first && command -v systemctl >/dev/null; then systemctl --quiet enable tscluster.service; fi
  if has_systemd; then
    systemctl daemon-reload
    if $is_first; then systemctl start tscluster.service; else systemctl try-restart tscluster.service; fi
  else
    echo 'systemd is not running: let your init system start or restart "tscluster daemon".'
  fi
  echo "Installed $("$prefix/bin/tscluster" --version). To remove it: $lib/install.sh --uninstall"
}

uninstall() {
  [ -e "$lib/manifest" ] || fail "tscluster is not installed in $prefix"
  "$lib/removal-note.sh"
  if has_systemd; then systemctl stop tscluster-halt.service tscluster.service; fi
  "$lib/stop-proxy.sh"
  if command -v systemctl >/dev/null; then systemctl --quiet disable tscluster.service; fi
  remove_files <"$lib/manifest"
  rm -rf "$lib" "$prefix/share/doc/tscluster" /var/cache/tscluster
  if has_systemd; then systemctl daemon-reload; fi
  echo 'Removed tscluster. Its settings stay in /etc/tscluster.'
}

case "$*" in
  '') action=install_all ;;
  --uninstall) action=uninstall ;;
  *) fail 'usage: install.sh [--uninstall]' ;;
esac
[ "$(id -u)" = 0 ] || fail 'run this as root (sudo)'
$action
