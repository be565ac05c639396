#!/usr/bin/env bash
# epaxos keeps acknowledged writes in a power cut, and when a member restarts with an empty disk while another one is
# behind. In that case it is unavailable until the most up-to-date member is back. Needs `npm ci`, curl, and root.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
program=$(realpath "$(dirname "$0")/../../../dist/cli/main.js") || exit
begin node curl mkfs.ext4

at=http://127.0.0.1
start() {
  node "$program" replica --id $(($1 - 1)) --peers 127.0.0.1:26501,127.0.0.1:26502,127.0.0.1:26503 \
    --client "127.0.0.1:2640$1" --data "$1/data" >> "$1.log" 2>&1 &
  pid[$1]=$!
}
ask() { curl --silent --noproxy '*' --write-out '\n%{http_code}\n' "$@"; }
listening() { until ask "$at:2640$1/readyz" > /dev/null; do sleep 1; done; }
ready() { until ask --fail "$at:2640$1/readyz" > /dev/null; do sleep 1; done; }
put() { echo "acknowledged: $(ask -X PUT -d value "$at:26401/kv/key[$1-$2]" | grep -c '^20.$')"; }
count() { echo "kept: $(ask "$at:26401/kv/key[$1-$2]" | grep -c '^200$')"; }

echo 'All lose power.'
each disk
each start
each ready
put 1 200
power_cut
each ready
count 1 200

echo 'One disk is lost while another member lags.'
crash 3
put 201 220
crash 1 2
rm -r 2/data
start 2
listening 2
start 3
listening 3
sleep 4
ask $at:26403/readyz
start 1
ready 1
count 201 220
node "$program" members replace 1 --url $at:26401
