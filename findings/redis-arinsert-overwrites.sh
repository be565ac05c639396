#!/usr/bin/env bash
# Expected: ARINSERT appends to an array (new in Redis 8.8), as RPUSH does to a list.
# Actual: It writes at its own cursor, which only ARINSERT, ARRING and ARSEEK move. In an array filled by ARSET the
#   cursor is 0, so inserts silently overwrite the values from the first one on.
# Versions: Redis 8.8.0.
# Impact: Applications that load an array with ARSET and then append to it lose data.
# Workaround: First call ARSEEK with the result of ARLEN.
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
redis ARSET log 0 one two three >/dev/null
index=$(redis ARINSERT log four)
values=$(redis ARGETRANGE log 0 3 | xargs)
redis ARSEEK log "$(redis ARLEN log)" >/dev/null
redis ARINSERT log five >/dev/null
moved=$(redis ARGETRANGE log 0 3 | xargs)
echo "Redis 8.8.0: one two three, then ARINSERT four: $values (index $index); after ARSEEK, ARINSERT five: $moved"
[ "$values" = 'four two three' ] && [ "$moved" = 'four two three five' ]
