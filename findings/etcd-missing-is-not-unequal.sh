#!/usr/bin/env bash
# Expected: In an etcd transaction, `value(job) != "done"` is true for a missing key. Other comparisons treat a missing
#   key as zero: `mod(job) < 5` is true.
# Actual: Every value comparison on a missing key is false, `!=` as well as `=`. The failure branch runs without an
#   error.
# Versions: etcd 3.4.23.
# Impact: Transactions such as "claim the job unless it is done" do nothing until the key has been created.
# Workaround: Test `create(job) = 0` in a separate transaction.
# Needs: apt-get install etcd-server etcd-client
set -euo pipefail
type etcd etcdctl >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
url=http://127.0.0.1:26506
etcd --data-dir data --listen-client-urls $url --advertise-client-urls $url \
  --listen-peer-urls http://127.0.0.1:26507 >server.log 2>&1 &
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=$url
until etcdctl endpoint health >/dev/null 2>&1; do sleep 0.1; done
# Prints whether the comparison succeeds. Both branches are empty.
holds() { printf '%s\n\n\n\n' "$1" | etcdctl txn | head -1; }
unequal=$(holds 'value("job") != "done"')
equal=$(holds 'value("job") = "done"')
zero=$(holds 'mod("job") < "5"')
etcdctl put job open >/dev/null
made=$(holds 'value("job") != "done"')
echo "$(etcd --version | head -1), a missing key: != \"done\" $unequal, = \"done\" $equal, mod < 5 $zero"
echo "the key with another value: != \"done\" $made"
[ "$unequal $equal $zero $made" = 'FAILURE FAILURE SUCCESS SUCCESS' ]
