<?php
// PHP sessions, with locks. PHP reconnects for each request, and shards its sessions if `save_path` lists several
// servers. So an application picks one that responds, before it starts the session.
$replicas = array_slice($argv, 1);

function start(array $replicas): void
{
    foreach ($replicas as $replica) {
        ini_set('session.save_path', "tcp://$replica?timeout=1");
        session_id('visitor');
        try {
            if (@session_start()) {
                return;
            }
        } catch (RedisException) {
            // This replica has no majority.
            session_abort();
        }
    }
    throw new RuntimeException('no replica responds');
}

ini_set('session.save_handler', 'redis');
ini_set('session.use_cookies', '0');
ini_set('session.cache_limiter', '');
ini_set('redis.session.locking_enabled', '1');
ini_set('redis.session.lock_expire', '1');
ini_set('redis.session.lock_retries', '100');

$tried = $acknowledged = 0;
$last = hrtime(true);
while (true) {
    try {
        $tried++;
        start($replicas);
        $views = $_SESSION['views'] = ($_SESSION['views'] ?? 0) + 1;
        // It returns true even if the session was not saved, and only warns.
        error_clear_last();
        @session_write_close();
        if (error_get_last() !== null) {
            throw new RuntimeException(error_get_last()['message']);
        }
        $acknowledged++;
        if ($views < $acknowledged || $views > $tried) {
            fwrite(STDERR, "$acknowledged <= $views <= $tried\n");
            exit(1);
        }
        $now = hrtime(true);
        fwrite(STDOUT, 'done after ' . intdiv($now - $last, 1_000_000) . " ms\n");
        $last = $now;
    } catch (Exception $error) {
        fwrite(STDOUT, "failed: {$error->getMessage()}\n");
    }
    usleep(20_000);
}
