#!/usr/bin/env bash
# Expected: `XADD stream IDMP producer id …` (new in Redis 8.6) deduplicates a message that is resent within
#   `idmp-duration` (100 s).
# Actual: A stream also retains only the last 100 ids per producer. If a pipeline of 150 messages is resent after a
#   disconnect, all are duplicated: each retry evicts an id that is still to be retried.
# Versions: Redis 8.8.0.
# Impact: Producers with many messages in flight lose exactly-once delivery.
# Workaround: Use XCFGSET to raise IDMP-MAXSIZE above the number in flight. Do not do so at every start: a change clears
#   the ids.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
redis() { ./redis/bin/redis-cli -s "$PWD/socket" "$@"; }
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./redis --channel conda-forge redis-server=8.8.0 >install.log
./redis/bin/redis-server --port 0 --unixsocket "$PWD/socket" --save '' >server.log &
until redis PING >/dev/null 2>&1; do sleep 0.1; done
# Sends the given number of messages in one pipeline.
send() { seq "$2" | sed "s/.*/XADD $1 IDMP producer message-& * number &/" | redis >/dev/null; }
for count in 100 150; do
  send "$count" "$count"
  send "$count" "$count"
  echo "Redis 8.8.0: $count messages, sent twice, are $(redis XLEN "$count") in the stream"
done
[ "$(redis XLEN 100)" = 100 ] && [ "$(redis XLEN 150)" = 300 ]
