#!/usr/bin/env bash
# Expected: A command that reads one key adds 1 to keyspace_hits or keyspace_misses, and a write command adds nothing.
# Actual: XREAD and XREADGROUP add 2 per stream, even if they return no entry, and the write command XACK adds 1. XRANGE
#   adds 1, and XADD nothing.
# Versions: Redis 8.8.0.
# Impact: Idle stream consumers that poll raise the hit ratio, which hides cache misses from alerts.
# Needs: micromamba
set -euo pipefail
cd "$(mktemp -d)"
trap 'kill "${server:-}" 2>/dev/null; rm -rf "$PWD"' EXIT
micromamba create -y -q -p "$PWD/env" -c conda-forge redis-server=8.8.0
env/bin/redis-server --version
env/bin/redis-server --port 0 --unixsocket socket --save '' >/dev/null &
server=$!
cli() { env/bin/redis-cli -s socket "$@"; }
until cli xgroup create jobs workers 0 mkstream >/dev/null 2>&1; do sleep 0.1; done

expect() {
  cli config resetstat >/dev/null
  cli "${@:2}" >/dev/null
  hits=$(cli info stats | tr -d '\r' | sed -n 's/^keyspace_hits://p')
  echo "${*:2}: $hits hits"
  [ "$hits" = "$1" ]
}
expect 1 xrange jobs - +
expect 2 xread streams jobs 0
expect 2 xreadgroup group workers one streams jobs '>'
expect 1 xack jobs workers 1-0
expect 0 xadd jobs 1-0 field value
