#!/usr/bin/env bash
# root-arm64.sh FOLDER PACKAGE...: builds the disk, kernel and initrd of a Debian 13 for arm64. This
# machine cannot run the packages' scripts, so they are only unpacked, and a shell is process 1.
set -euo pipefail
PATH=/usr/sbin:/usr/bin:/sbin:/bin
cd "$1"
shift

debootstrap --download-only --arch=arm64 --variant=minbase \
  --include="$(printf %s, "$@")linux-image-cloud-arm64,busybox-static" trixie download
mkdir root
for deb in download/var/cache/apt/archives/{base-files_,}*.deb; do
  dpkg-deb --fsys-tarfile "$deb" | tar -x --keep-directory-symlink -C root
done
for name in passwd group; do cp "root/usr/share/base-passwd/$name.master" "root/etc/$name"; done
echo '127.0.0.1 localhost' >root/etc/hosts
release=$(ls root/usr/lib/modules)
depmod -b root "$release"
cp "root/boot/vmlinuz-$release" kernel
cp root/usr/bin/busybox busybox

mkdir -p early/{dev,root}
cp busybox early
{
  echo '#!/busybox sh'
  modprobe -d root -S "$release" --show-depends -a virtio_pci virtio_blk virtio_net crc32c_generic ext4 |
    awk '$1 == "insmod" && !seen[$2]++ { print $2 }' | while read -r module; do
    busybox xzcat "$module" >"early/$(basename "$module" .xz)"
    echo "/busybox insmod /$(basename "$module" .xz)"
  done
  echo '/busybox mount -t devtmpfs dev /dev'
  echo '/busybox mount -t ext4 /dev/vda /root'
  echo '/busybox mount --move /dev /root/dev'
  # The second disk is the script of the test.
  echo 'exec /busybox switch_root /root /bin/sh -e /dev/vdb'
} >early/init
chmod +x early/init
(cd early && find . | busybox cpio -o -H newc) >initrd
mke2fs -q -t ext4 -d root disk 20G
rm -rf download root early
