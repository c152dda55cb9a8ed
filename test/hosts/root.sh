#!/usr/bin/env bash
# root.sh FOLDER SUITE PACKAGE...: builds a Debian server without tscluster. FOLDER then has its kernel,
# its initrd, the keys to log in with, and two disks: `disk` has these packages, and `bare` only a
# mirror of them, which apt has not read yet.
set -euo pipefail
PATH=/usr/sbin:/usr/bin:/sbin:/bin
cd "$1"
suite=$2
shift 2

base=eatmydata
[ "$suite" = bookworm ] || base+=,linux-sysctl-defaults
debootstrap --variant=minbase --include="$base" "$suite" root

printf '#!/bin/sh\nexit 101\n' >root/usr/sbin/policy-rc.d
chmod +x root/usr/sbin/policy-rc.d
mkdir -p root/etc/initramfs-tools/conf.d
printf 'MODULES=list\nRESUME=none\n' >root/etc/initramfs-tools/conf.d/guest
printf '%s\n' virtio_pci virtio_blk ext4 crc32c_generic >root/etc/initramfs-tools/modules

chroot root bash -euc '
  mount -rt proc proc /proc
  trap "umount /proc" EXIT
  export DEBIAN_FRONTEND=noninteractive LC_ALL=C
  get() { eatmydata apt-get -qy --no-install-recommends -o Dpkg::Options::=--force-confold "$@"; }
  get install linux-image-amd64 systemd systemd-sysv udev dbus zstd e2fsprogs \
    openssh-server ca-certificates curl procps iptables ufw firewalld sudo apparmor iperf3
  get clean
  get install --download-only "$@"
  mkdir /var/mirror
  mv /var/cache/apt/archives/*.deb /var/mirror
  useradd --create-home --shell /bin/bash --password "*" debian
  # Last, because it replaces resolv.conf.
  get install systemd-resolved
  get clean
  systemctl enable systemd-networkd.service
  systemctl disable firewalld.service
  # What follows spares an emulated CPU work that has no bearing on containers.
  systemctl mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer fstrim.timer \
    e2scrub_all.timer e2scrub_reap.service serial-getty@ttyS0.service getty@tty1.service \
    getty-static.service
' bash "$@"
rm -r root/var/lib/apt/lists/*
for deb in root/var/mirror/*.deb; do
  dpkg-deb --field "$deb"
  printf 'Filename: %s\nSize: %s\nSHA256: %.64s\n\n' "${deb##*/}" "$(stat -c %s "$deb")" "$(sha256sum "$deb")"
done >root/var/mirror/Packages
echo 'deb [trusted=yes] file:/var/mirror ./' >root/etc/apt/sources.list
touch root/etc/.updated root/var/.updated
# A hundred profiles of desktop programs would take minutes to compile.
find root/etc/apparmor.d -maxdepth 1 -type f ! -name crun ! -name runc -delete
mkdir -p root/etc/systemd/system.conf.d
printf '[Manager]\nDefaultTimeoutStartSec=600\nDefaultDeviceTimeoutSec=600\n' \
  >root/etc/systemd/system.conf.d/slow.conf

# The tests look into a guest with `key`. For the user's key root is locked, as cloud-init does it.
for key in key laptop-key; do ssh-keygen -q -t ed25519 -N '' -C guest -f $key; done
install -D -m 600 key.pub root/root/.ssh/authorized_keys
echo "restrict,command=\"echo Please login as the user debian.; exit 142\" $(cat laptop-key.pub)" \
  >>root/root/.ssh/authorized_keys
install -D -m 644 laptop-key.pub root/home/debian/.ssh/authorized_keys
echo 'debian ALL=(ALL) NOPASSWD:ALL' >root/etc/sudoers.d/debian
printf 'UsePAM no\nKexAlgorithms curve25519-sha256\n' >root/etc/ssh/sshd_config.d/quick.conf

# The kernel's command line names a guest, DHCP gives its address, and it makes its own id.
rm -f root/etc/hostname
: >root/etc/machine-id
echo '127.0.0.1 localhost' >root/etc/hosts
printf '[Match]\nName=en*\n[Network]\nDHCP=ipv4\n' >root/etc/systemd/network/10-wired.network
ln -sf /run/systemd/resolve/stub-resolv.conf root/etc/resolv.conf
echo '/dev/vda / ext4 defaults 0 0' >root/etc/fstab
# Debian 12 stands for a small rented host, which has no swap.
[ "$suite" = bookworm ] || echo '/dev/vdb none swap x-systemd.makefs 0 0' >>root/etc/fstab

cp root/boot/vmlinuz-* kernel
cp root/boot/initrd.img-* initrd
mv root/usr/sbin/policy-rc.d .
mke2fs -q -t ext4 -d root bare 20G
mv policy-rc.d root/usr/sbin
chroot root sh -ec '
  mount -rt proc proc /proc
  trap "umount /proc" EXIT
  DEBIAN_FRONTEND=noninteractive eatmydata apt-get install -qy /var/mirror/*.deb'
rm root/usr/sbin/policy-rc.d
touch root/etc/.updated root/var/.updated
mke2fs -q -t ext4 -d root disk 20G
rm -rf root
