#!/usr/bin/env bash
# Unpacks the guest's kernel, its modules and BusyBox from Debian's packages into .ci/guest. It installs nothing on the
# machine. Arguments name the packages of another kernel of trixie-backports.
set -euo pipefail

guest=$(realpath "$(dirname "$0")/../../../.ci")/guest
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p lists/partial cache guest/root/{box,modules}

keyring=/usr/share/keyrings/debian-archive-keyring.gpg
for suite in bookworm trixie-backports; do
  echo "deb [signed-by=$keyring] http://deb.debian.org/debian $suite main"
done >sources.list
apt=(-o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$work/lists")
apt+=(-o "Dir::Cache=$work/cache" -o "APT::Sandbox::User=$(id -un)")
apt-get "${apt[@]}" -qq update

# The version matters: after a failed write, ext4 of Linux 6.18 loses data that ext4 of Linux 6.1 keeps.
kernel=$(apt-cache "${apt[@]}" search -n '^linux-image-6\.18\.[0-9]+\+deb13-amd64$' | cut -d' ' -f1 | sort -V | tail -1)
kernel=${1:-$kernel}
if [ -z "$kernel" ]; then
  echo "Linux 6.18 not found in trixie-backports; name the packages of another kernel: $0 PACKAGE..." >&2
  exit 1
fi
apt-get "${apt[@]}" -qq download busybox-static "$kernel" "${@:2}"
for package in *.deb; do dpkg-deb -x "$package" files; done

ln -s usr/lib files/lib
version=$(ls files/lib/modules)
# depmod decompresses every module, and these are most of them.
rm -rf "files/lib/modules/$version"/kernel/{sound,drivers/{gpu,iio,infiniband,media,net,scsi,usb}}
depmod -b files "$version"
# The modules are numbered in the order in which they must be loaded.
modprobe -d files -S "$version" --show-depends -a virtio_{pci,blk,console} 9pnet_virtio 9p loop ext4 xfs btrfs |
  awk '$1 == "insmod" && !seen[$2]++ { print 100 + NR, $2 }' |
  while read -r order file; do xz -dcf "$file" >"guest/root/modules/$order.ko"; done
cp files/bin/busybox guest/root/box/
cp files/boot/vmlinuz-* guest/vmlinuz
rm -rf "$guest"
mv guest "$guest"
