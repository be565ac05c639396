#!/usr/bin/env bash
# ZooKeeper serves stale reads, and loses acknowledged writes when a member restarts with an empty disk while another
# one is behind. Needs Debian's zookeeper and python3-kazoo.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
server=${ZK_SERVER:-/usr/share/zookeeper/bin/zkServer.sh}
begin "$server" python3

cat > zk.py <<'END'
import sys
from kazoo.client import KazooClient

what, port, first, last = sys.argv[1], *map(int, sys.argv[2:])
a, b = KazooClient(f'127.0.0.1:{port}'), KazooClient('127.0.0.1:26403')
a.start(60)
if what == 'both': b.start(60), a.ensure_path('/key')
good = 0
for i in range(first, last + 1):
    if what == 'put': good += a.create(f'/key{i}', b'value') != ''
    if what == 'get': good += a.exists(f'/key{i}') is not None
    if what == 'both': a.set('/key', str(i).encode()); good += b.get('/key')[0] == str(i).encode()
print(f'{what}: {good} of {last - first + 1}')
END
configure() {
  mkdir "$1"
  echo "$1" > "$1/myid"
  cat > "$1.cfg" <<END
tickTime=2000
initLimit=10
syncLimit=5
dataDir=$PWD/$1
clientPortAddress=127.0.0.1
clientPort=2640$1
admin.enableServer=false
server.1=127.0.0.1:26501:26601
server.2=127.0.0.1:26502:26602
server.3=127.0.0.1:26503:26603
END
}
start() {
  "$server" start-foreground "$PWD/$1.cfg" > "$1.log" 2>&1 &
  pid[$1]=$!
}

echo 'No fault: "both" counts the reads at another server that see the latest write.'
each configure
each start
sleep 12
python3 zk.py both 26401 1 1000

echo 'One disk is lost while another member lags.'
python3 zk.py put 26401 1 10
sleep 1
crash 3
sleep 5
python3 zk.py put 26401 11 30
crash 1 2
rm -r 2/version-2
start 2
sleep 4
start 3
sleep 10
python3 zk.py get 26403 1 30
