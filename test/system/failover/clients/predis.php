<?php

require 'Predis/Autoloader.php';
Predis\Autoloader::register();

$password = getenv('PASSWORD');
echo 'version ' . Predis\Client::VERSION . "\n";
// Each write has a new connection, as each request to a PHP application does.
for ($id = 1; true; $id++) {
    // The recipe goes here.
    try {
        $redis->rpush(getenv('KEY'), [$id]);
        echo "added $id\n";
    } catch (Predis\PredisException $error) {
        echo "failed $id {$error->getMessage()}\n";
    }
    $redis->disconnect();
    usleep(200_000);
}
