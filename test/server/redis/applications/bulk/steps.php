<?php
// This file does for Laravel what steps.mjs does. It also sets $queue, and $redis to the connection of that queue.

use Illuminate\Container\Container;
use Illuminate\Queue\Capsule\Manager;
use Illuminate\Redis\RedisManager;

require 'Illuminate/Queue/autoload.php';
require 'Illuminate/Redis/autoload.php';

[$host, $port] = explode(':', $argv[1]);
$container = new Container();
$container->instance('redis', new RedisManager($container, 'predis', ['default' => ['host' => $host, 'port' => $port]]));
$manager = new Manager($container);
$manager->addConnection(['driver' => 'redis', 'queue' => 'default', 'retry_after' => 90]);
$queue = $manager->getConnection();
$redis = $queue->getConnection();

function runSteps(array $steps): void
{
    global $argv;
    $all = array_map(fn ($name) => "$name=$argv[2]", array_keys($steps));
    foreach (array_slice($argv, 3) ?: $all as $step) {
        [$name, $count] = explode('=', $step);
        echo "$name: " . json_encode($steps[$name]((int) $count, $name)) . "\n";
    }
}
