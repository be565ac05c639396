#!/usr/bin/env bash
# Expected: INCRBYFLOAT of 5000 and 0.1 returns 5000.1, because Redis uses 17 digits and strips trailing zeros.
# Actual: It returns 5000.10000000000000009. Redis prints 17 decimal places, but a long double has only 19 significant
#   digits, so rounding errors appear from 100 upwards.
# Versions: Redis 7.0.15 on x86-64.
# Impact: This affects balances that are compared or displayed as strings, and Redis-compatible servers that generalize
#   from the small examples in the manual.
# Workaround: Use integers in the smallest unit.
set -euo pipefail
type apt-get dpkg-deb >/dev/null
cd "$(mktemp -d)"
trap '[ -f pid ] && kill "$(cat pid)"; rm -rf "$PWD"' EXIT
# Debian's packages are unpacked locally. redis-server is a symbolic link to the binary in redis-tools.
version=5:7.0.15-1~deb12u10
apt-get download --quiet=2 "redis-tools=$version" libjemalloc2 liblzf1 libatomic1 2>/dev/null
for package in *.deb; do dpkg-deb --extract "$package" root; done
export LD_LIBRARY_PATH=$PWD/root/usr/lib/x86_64-linux-gnu
ln -s root/usr/bin/redis-check-rdb redis-server
./redis-server --port 0 --unixsocket "$PWD/socket" --save '' --daemonize yes --pidfile "$PWD/pid" >/dev/null
redis() { root/usr/bin/redis-cli -s "$PWD/socket" "$@"; }
until redis ping >/dev/null 2>&1; do sleep 0.1; done
redis set balance 5000 >/dev/null
sum=$(redis incrbyfloat balance 0.1)
echo "Redis 7.0.15: 5000 + 0.1 = $sum"
[ "$sum" = 5000.10000000000000009 ]
