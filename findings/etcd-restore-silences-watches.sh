#!/usr/bin/env bash
# Expected: An etcd watch from a future revision fails, as a read of that revision does, or delivers the next change.
# Actual: It is accepted, and delivers nothing until the server reaches that revision. A restore resets the revision to
#   that of the backup, so resuming clients miss as many changes as the restore lost.
# Versions: etcd 3.4.23.
# Impact: In-memory copies of configuration silently stay stale after a restore.
# Workaround: Restart clients after a restore, or have them compare the revision of each response with their own.
# Needs: apt-get install etcd-server etcd-client
set -euo pipefail
type etcd etcdctl >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
url=http://127.0.0.1:26514
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=$url
start() {
  etcd --data-dir "$1" --listen-client-urls $url --advertise-client-urls $url \
    --listen-peer-urls http://127.0.0.1:26515 >>server.log 2>&1 &
  server=$!
  until etcdctl endpoint health >/dev/null 2>&1; do sleep 0.1; done
}
# Each put is one revision. The first one of a new server is 2.
put() { for value in "$@"; do etcdctl put key "$value" >/dev/null; done; }

start before
put 2 3 4
etcdctl snapshot save backup >/dev/null 2>&1
put 5 6 7 8
kill $server
wait $server || true
etcdctl snapshot restore backup --data-dir after >/dev/null 2>&1
start after
# A client that last saw revision 8 resumes its watch.
etcdctl watch key --rev 9 >seen &
read=$(etcdctl get key --rev 9 2>&1 | tail -1 || true)
sleep 0.5
put new-5 new-6 new-7 new-8 new-9
sleep 0.5
echo "etcd 3.4.23: a read of a revision to come: $read"
echo "of new-5 to new-9, the watch from revision 9 on saw: $(grep new seen | xargs)"
[[ $read == *'future revision'* ]] && [ "$(grep new seen)" = new-9 ]
