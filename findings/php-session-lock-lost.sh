#!/usr/bin/env bash
# Expected: `session_write_close()` returns false if the session was not saved: "true on success or false on failure".
# Actual: With phpredis locking, a request that outlasts `redis.session.lock_expire` loses its session changes, yet the
#   call returns true. There is only a warning, which production settings hide.
# Versions: PHP 8.2, phpredis 5.3.7 and redis-server 7.0.15 (Debian 12).
# Impact: Slow requests and requests during a failover lose data.
# Workaround: Make the lock's TTL (by default `max_execution_time`) longer than any request, and check
#   `error_get_last()`.
# Needs: apt-get install redis-server php-cli php-redis
set -euo pipefail
type redis-server redis-cli php >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
redis-server --port 26504 --save '' >server.log &
until redis-cli -p 26504 ping >/dev/null 2>&1; do sleep 0.1; done
cat >try.php <<'PHP'
<?php
session_id('visitor');
session_start();
$_SESSION['user'] = 'ann';
usleep(1_500_000);
error_clear_last();
$result = @session_write_close();
$warning = error_get_last()['message'] ?? null;
$redis = new Redis();
$redis->connect('127.0.0.1', 26504);
$keys = $redis->dbSize();
$seen = ['PHP' => PHP_VERSION, 'returned' => $result, 'keys' => $keys, 'warning' => $warning];
fwrite(STDOUT, 'a request longer than its lock: ' . json_encode($seen) . "\n");
exit($keys === 0 && $result === true && $warning !== null ? 0 : 1);
PHP
php -d session.save_handler=redis -d session.save_path=tcp://127.0.0.1:26504 -d session.use_cookies=0 \
  -d session.cache_limiter= -d redis.session.locking_enabled=1 -d redis.session.lock_expire=1 try.php
