#!/usr/bin/env bash
# etcd loses acknowledged writes when a member restarts with an empty disk while another one is behind. Needs Debian's
# etcd-server and etcd-client.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
begin etcd etcdctl

export ETCDCTL_API=3
at=http://127.0.0.1
start() {
  etcd --name "m$1" --data-dir "$1" --initial-cluster "m1=$at:26501,m2=$at:26502,m3=$at:26503" \
    --listen-peer-urls "$at:2650$1" --initial-advertise-peer-urls "$at:2650$1" \
    --listen-client-urls "$at:2640$1" --advertise-client-urls "$at:2640$1" 2> "$1.log" &
  pid[$1]=$!
}
put() {
  echo "acknowledged: $(for i in $(seq "$1" "$2"); do etcdctl --endpoints $at:26401 put "key$i" v; done | grep -c OK)"
}

echo 'One disk is lost while another member lags.'
each start
sleep 5
put 1 10
crash 3
sleep 5
put 11 30
crash 1 2
rm -r 2
start 2
sleep 4
start 3
sleep 10
echo "kept: $(etcdctl --endpoints $at:26403 get key --prefix --keys-only | grep -c key)"
