<?php

use Illuminate\Container\Container;
use Illuminate\Queue\Capsule\Manager;
use Illuminate\Redis\RedisManager;

require 'Illuminate/Queue/autoload.php';
require 'Illuminate/Redis/autoload.php';
require 'Illuminate/Events/autoload.php';

class Job
{
    /** Every tenth job is put back once. */
    public function fire($job, array $data): void
    {
        if ($data['id'] % 10 === 0 && $job->attempts() === 1) {
            $job->release();
            return;
        }
        fwrite(STDOUT, "done {$data['id']}\n");
        $job->delete();
    }
}

[, $mode, $port] = $argv;
if ($mode === 'work') {
    // Four workers.
    pcntl_fork();
    pcntl_fork();
}
$container = new Container();
$server = ['host' => '127.0.0.1', 'port' => (int) $port];
$container->instance('redis', new RedisManager($container, 'predis', ['default' => $server]));
$manager = new Manager($container);
$manager->addConnection(['driver' => 'redis', 'queue' => 'default']);
$queue = $manager->getConnection();

while ($mode === 'work') {
    $job = $queue->pop();
    $job === null ? usleep(100_000) : $job->fire();
}
try {
    for ($id = 1; true; $id++) {
        $queue->push('Job', ['id' => $id, 'payload' => str_repeat('x', (int) getenv('JOB_BYTES'))]);
        fwrite(STDOUT, "added $id\n");
    }
} catch (Exception $error) {
    if (!str_contains($error->getMessage(), 'OOM')) {
        throw $error;
    }
}
