#!/usr/bin/env bash
# Expected: If the holder of a Consul lock with a session TTL of 10 s crashes, another process acquires the lock after
#   10 s.
# Actual: It takes 35 s. Consul expires a session after twice its TTL, and then blocks the lock for another 15 s
#   (`LockDelay`), in case the holder has not yet noticed the loss.
# Versions: Consul 1.7.3.
# Impact: Failover by leader election takes longer than planned, and 10 s is the minimum TTL.
# Workaround: Set `LockDelay`, and have the holder check that its session is still valid.
# Needs: micromamba
set -euo pipefail
type micromamba curl >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./consul --channel conda-forge consul=1.7.3 >install.log
./consul/bin/consul agent -dev -bind 127.0.0.1 -http-port 26510 -server-port 26511 -serf-lan-port 26512 \
  -serf-wan-port 26513 -dns-port -1 -grpc-port -1 >server.log &
url=http://127.0.0.1:26510/v1
put() { curl --silent --request PUT --data "$2" "$url/$1"; }
session() { put session/create "{ \"TTL\": \"$1\" }" | grep -o '[0-9a-f-]\{36\}'; }
# The server refuses sessions until it has registered its node.
until dead=$(session 10s); do sleep 0.2; done
waiting=$(session 1h)
taken=$(put "kv/leader?acquire=$dead" dead)
SECONDS=0
until [ "$(put "kv/leader?acquire=$waiting" alive)" = true ]; do sleep 0.5; done
echo "Consul 1.7.3: a session with a TTL of 10 s has the lock, and is silent; the next one gets it after $SECONDS s"
[ "$taken" = true ] && [ "$SECONDS" -ge 30 ]
