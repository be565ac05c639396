#!/usr/bin/env bash
# In the machine: `systemd.sh COMMAND...` runs a command beside a container that has systemd and the package.
set -euo pipefail
mkdir -p /lab/root/usr /lab/bin
cp -a /{etc,bin,sbin,lib,lib64} /lab/root/
ln -s /opt/node/bin/node /lab/bin/
ln -s /opt/epaxos/dist/cli/main.js /lab/bin/epaxos
mount --bind -o ro /usr /lab/root/usr
mount --bind /lab/bin /lab/root/usr/local/bin
openssl rand -hex 16 >/etc/machine-id
mount --bind /sys/fs/cgroup/unified /sys/fs/cgroup
mkdir /sys/fs/cgroup/container
(
  echo $BASHPID >/sys/fs/cgroup/container/cgroup.procs
  SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec systemd-nspawn --quiet --directory /lab/root --register=no --keep-unit \
    --private-network --console=passive --bind-ro /opt --boot systemd.unit=basic.target
) &
for _ in {1..60}; do
  sleep 1
  init=$(pgrep -P $! -x systemd) || continue
  if nsenter -t "$init" -a systemctl -q is-active basic.target 2>/dev/null; then break; fi
done
TEST_SYSTEMD_PID=$init "$@"
