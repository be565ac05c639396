#!/usr/bin/env bash
# Expected: The numbers of ZooKeeper's sequential nodes increase monotonically, so a lock holder can use its number as a
#   fencing token.
# Actual: The counter belongs to the parent node. Lock recipes such as Curator's create the parent as a container, which
#   the server deletes about a minute after it becomes empty. The next lock starts at 0 again.
# Versions: ZooKeeper 3.8.0 (Debian 12).
# Impact: After a lock has been idle, storage rejects new holders, or accepts a delayed write from an old one.
# Workaround: Use the node's `czxid`, which never decreases, as the token.
# Needs: apt-get install zookeeper
set -euo pipefail
PATH=$PATH:/usr/share/zookeeper/bin
type zkServer.sh zkCli.sh >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
printf '%s\n' "dataDir=$PWD/data" clientPort=26517 clientPortAddress=127.0.0.1 tickTime=2000 admin.enableServer=false \
  >zoo.cfg
# The server checks for empty containers every second here; the default is every minute.
SERVER_JVMFLAGS=-Dznode.container.checkIntervalMs=1000 zkServer.sh start-foreground "$PWD/zoo.cfg" >server.log 2>&1 &
zookeeper() { printf '%s\n' "$@" quit | zkCli.sh -server 127.0.0.1:26517 2>&1; }
until zookeeper 'ls /' | grep -q '^\[zookeeper\]'; do sleep 0.2; done
# Locks twice in sequence; prints both sequence numbers and the transaction id of the second node.
take() {
  zookeeper 'create -c /lock' 'create -s -e /lock/holder-' 'create -s -e /lock/holder-' 'ls -s /lock' |
    sed -n 's/^Created .*holder-0*\([0-9]\)/\1/p; s/^pZxid = /transaction /p' | xargs
}
before=$(take)
sleep 5
after=$(take)
echo "ZooKeeper 3.8.0, the numbers of two holders of a lock: $before; of the next two, after a pause: $after"
[[ $before == '0 1 transaction '* && $after == '0 1 transaction '* && $before != "$after" ]]
