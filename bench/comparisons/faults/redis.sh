#!/usr/bin/env bash
# Redis with its default settings loses acknowledged writes when its primary restarts, and when a paused primary
# resumes. Needs Debian's redis-server and redis-sentinel.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
begin redis-server redis-sentinel redis-cli

start() {
  mkdir -p "$1"
  redis-server --bind 127.0.0.1 --port "2640$1" --dir "$PWD/$1" "${@:2}" > "$1.log" &
  pid[$1]=$!
}
replicated() { until [ "$(redis-cli -p 26401 wait 2 100 2> /dev/null)" = 2 ]; do sleep 1; done; }

echo 'The primary is killed, and restarts at once.'
start 1
start 2 --replicaof 127.0.0.1 26401
start 3 --replicaof 127.0.0.1 26401
replicated
echo "acknowledged: $(for i in {1..100}; do redis-cli -p 26401 set "key$i" value; done | grep -c OK)"
replicated
echo "on a replica: $(redis-cli -p 26402 dbsize)"
crash 1
start 1
replicated
echo "kept: $(redis-cli -p 26402 dbsize)"

echo 'The primary is paused for 40 seconds.'
for i in 4 5 6; do
  printf 'bind 127.0.0.1\nport 2650%s\nsentinel monitor m 127.0.0.1 26401 2\n' $i > $i.conf
  redis-sentinel $i.conf > $i.log &
  pid[i]=$!
done
sleep 5
kill -STOP "${pid[1]}"
sleep 40
kill -CONT "${pid[1]}"
echo "acknowledged: $(for i in {1..500}; do redis-cli -p 26401 set "late$i" value; sleep 0.02; done 2>&1 | grep -c OK)"
sleep 5
primary=$(redis-cli -p 26504 sentinel get-master-addr-by-name m | tail -1)
echo "kept: $(redis-cli -p "$primary" keys 'late*' | grep -c late)"
