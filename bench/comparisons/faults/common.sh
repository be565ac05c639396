# shellcheck shell=bash
# What the scripts of this directory share. Each reproduces a column of "Behaviour under the same faults" in
# docs/compare.md: it defines `start N` for the servers 1 to 3, and keeps their process ids in `pid`. The servers use
# ports 26401 to 26603 of the loopback interface, and a temporary directory.

pid=()

fail() { echo "$1" >&2; exit 2; }

# `begin PROGRAM...` checks that the programs exist and the ports are free, and enters a new directory.
begin() {
  for name in ss "$@"; do command -v "$name" > /dev/null || fail "$name not found: see the top of $0"; done
  [ -z "$(ss -Htln 'sport >= 26401 and sport <= 26603')" ] || fail 'a port from 26401 to 26603 is in use'
  folder=$(mktemp -d) && cd "$folder" || exit
  trap end EXIT
}

end() {
  crash "${!pid[@]}"
  for i in 1 2 3; do if mountpoint -q "$i"; then umount "$i"; fi; done
  rm -rf "$folder"
}

each() { for i in 1 2 3; do "$@" "$i"; done; }

# `crash N...` kills these servers, and waits for their end.
crash() {
  for i; do kill -9 "${pid[i]}"; done 2> /dev/null
  for i; do wait "${pid[i]}"; unset 'pid[i]'; done 2> /dev/null
}

# Gives a server a file system on a loop device.
disk() {
  truncate -s 600M "$1.img" && mkfs.ext4 -q "$1.img" && mkdir "$1"
  mount -o loop "$1.img" "$1" || fail 'failed to mount a loop device: the power cut needs root'
}

# Copies each disk while all servers are paused, so that the copy has only what had reached the device. Then restarts
# the servers from the copies.
power_cut() {
  kill -STOP "${pid[@]}"
  for i in 1 2 3; do cp --sparse=always "$i.img" "$i.cut"; done
  crash 1 2 3
  for i in 1 2 3; do umount "$i" && mount -o loop "$i.cut" "$i" || exit; done
  each start
}
