#!/usr/bin/env bash
# `machine.sh online|offline COMMAND...` runs a command in a throwaway machine: the root from install.sh, in its own
# namespaces, below the caller's cgroups (v1). The checkout has the same path there, and /lab is an empty directory.
# /proc/sys and /sys are read-only, so no engine can change a setting of the host. Only `online` has the host's network.
set -euo pipefail
project=$(cd "$(dirname "$0")/../../../.." && pwd)

if [ $$ != 1 ]; then
  lab=$(mktemp -d)
  groups=()
  while IFS=: read -r _ name path; do
    name=${name#name=}
    groups+=("/sys/fs/cgroup/${name:-unified}${path%/}/lab-$$")
  done </proc/self/cgroup
  # shellcheck disable=SC2317 # The trap calls it.
  stop() {
    for job in $(jobs -p); do kill -9 "$job"; done
    for _ in {1..30}; do
      [ -n "$(find "${groups[0]}" -name cgroup.procs -exec cat {} +)" ] || break
      sleep 1
    done
    rm -rf "$lab"
    find "${groups[@]}" -depth -type d -exec rmdir {} +
  }
  trap stop EXIT
  network=(--net)
  [ "$1" = offline ] || network=()
  (
    for group in "${groups[@]}"; do
      mkdir "$group"
      # The machine gets the weight of five processes.
      [ ! -e "$group/cpu.shares" ] || echo 5120 >"$group/cpu.shares"
      for file in cpuset.{cpus,mems}; do [ ! -e "$group/$file" ] || cat "$group/../$file" >"$group/$file"; done
      echo $BASHPID >"$group/cgroup.procs"
    done
    LAB=$lab CGROUPS="${groups[*]}" exec unshare --mount --pid --ipc --uts --cgroup "${network[@]}" --kill-child \
      bash "$0" "$@"
  ) &
  wait $!
  exit
fi

# From here on, this is the first process of the machine.
root=$project/.ci/engines/root
mount --bind "$root" "$root"
cd "$root"
mkdir -p lab old ".$project" var/lib/kubelet "$LAB/kubelet"
mount --bind "$LAB" lab
mount --bind "$LAB/kubelet" var/lib/kubelet
mount --bind "$project" ".$project"
for directory in run dev var/log; do mount -t tmpfs -o mode=755 none $directory; done
mkdir dev/{pts,shm}
cp -a /dev/{null,zero,full,random,urandom,tty,fd,stdin,stdout,stderr} dev
mkfifo dev/kmsg
mount -t devpts -o newinstance,ptmxmode=666 none dev/pts
ln -s pts/ptmx dev/ptmx
mount -t proc none proc
mount -t sysfs none sys
mount -o remount,bind,ro sys
mount -t tmpfs none sys/fs/cgroup
for group in $CGROUPS; do mount --mkdir --bind "$group" "sys/fs/cgroup/$(cut -d/ -f5 <<<"$group")"; done
[ "$1" = online ] || mount --bind proc/sys/net proc/sys/net
mount --rbind proc/sys proc/sys
mount -o remount,bind,ro proc/sys

# Gives the machine a private file: `private PATH TEXT`.
private() {
  file=$(mktemp -p run)
  chmod 644 "$file"
  echo "$2" >"$file"
  [ ! -e "$1" ] || mount --bind "$file" "$1"
}
# The kubelet would set these for the whole host. It gets files that already hold its values.
for pair in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  private "proc/sys/${pair%=*}" "${pair#*=}"
done

hostname lab
touch etc/{hosts,resolv.conf}
if [ "$1" = online ]; then
  for path in etc/{hosts,resolv.conf}; do private "$path" "$(cat "/$path")"; done
else
  private etc/hosts '127.0.0.1 localhost lab'
  private etc/resolv.conf 'nameserver 127.0.0.1'
  ip link set lo up
fi
pivot_root . old
cd "$project"
hash -r
umount -l /old
mount --make-rshared /
mapfile -t variables < <(env | grep -E '^(CI|EPAXOS_\w+)=')
exec env -i HOME=/root PATH=/usr/sbin:/usr/bin:/opt/node/bin:/opt/kubernetes/bin "${variables[@]}" \
  tini -- "${@:2}" <>/dev/kmsg
