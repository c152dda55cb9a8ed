#!/usr/bin/env bash
# debian-root.sh FOLDER PACKAGE...: builds a Debian server with systemd, sshd, the user `admin` and
# these packages. Its only mirror has libatomic1, which the package needs since 0.9.0.
set -euo pipefail
PATH=/usr/sbin:/usr/bin:/sbin:/bin
root=$1
shift

debootstrap --variant=minbase --include=eatmydata bookworm "$root"
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod +x "$root/usr/sbin/policy-rc.d"
# shellcheck disable=SC2016 # the new system's shell expands these
unshare --pid --fork --mount-proc --root="$root" bash -euc '
  export DEBIAN_FRONTEND=noninteractive LC_ALL=C
  eatmydata apt-get -qy --no-install-recommends install systemd systemd-sysv openssh-server sudo ca-certificates "$@"
  systemctl disable haproxy.service
  useradd --create-home --password "*" admin
  mkdir /var/mirror
  cd /var/mirror
  apt-get download libatomic1
  deb=$(echo *.deb)
  dpkg-deb --field "$deb" >Packages
  printf "Filename: %s\nSize: %s\nSHA256: %.64s\n" "$deb" "$(stat -c %s "$deb")" "$(sha256sum "$deb")" >>Packages
  echo "deb [trusted=yes] file:/var/mirror ./" >/etc/apt/sources.list
  apt-get clean
  apt-get update
' bash "$@"
rm "$root/usr/sbin/policy-rc.d"
echo 'admin ALL=(ALL) NOPASSWD:ALL' >"$root/etc/sudoers.d/admin"
printf 'UsePAM no\nKexAlgorithms curve25519-sha256\n' >"$root/etc/ssh/sshd_config.d/quick.conf"
: >"$root/etc/machine-id"
: >"$root/etc/resolv.conf"
