<?php
// Jobs of Laravel's queue. A worker that never heard that it got a job leaves it to others after `retry_after` seconds.

use Illuminate\Container\Container;
use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Events\Dispatcher;
use Illuminate\Queue\Capsule\Manager;
use Illuminate\Queue\Worker;
use Illuminate\Queue\WorkerOptions;
use Illuminate\Redis\RedisManager;

require 'Illuminate/Queue/autoload.php';
require 'Illuminate/Redis/autoload.php';
require 'Illuminate/Events/autoload.php';

const OPEN = 100;
const WORKERS = 4;

function say(string $line): void
{
    fwrite(STDOUT, "$line\n");
}

class Job
{
    public function fire($job, array $data): void
    {
        if ($job->attempts() > 1) {
            say("again {$data['id']}");
        }
        say("done {$data['id']}");
        $job->delete();
    }
}

/** The queue, as applications configure it. Of the two clients that Laravel knows, only Predis knows Sentinels. */
function connect(array $replicas): Manager
{
    $sentinels = array_map(fn ($replica) => "tcp://$replica", $replicas);
    $options = ['replication' => 'sentinel', 'service' => 'mymaster'];
    $container = new Container();
    $redis = new RedisManager($container, 'predis', ['default' => $sentinels, 'options' => $options]);
    // Predis sends a push again when its reply is lost: then there are two jobs.
    $redis->connection()->client()->getConnection()->setRetryLimit(0);
    $container->instance('redis', $redis);
    $queue = new Manager($container);
    $queue->addConnection(['driver' => 'redis', 'queue' => 'default', 'retry_after' => 3]);
    return $queue;
}

/** One of the workers, which never ends. */
function work(array $replicas): void
{
    $queue = connect($replicas);
    $handler = new class () implements ExceptionHandler {
        public function report(Throwable $error): void
        {
        }

        public function shouldReport(Throwable $error): bool
        {
            return false;
        }

        public function render($request, Throwable $error): void
        {
        }

        public function renderForConsole($output, Throwable $error): void
        {
        }
    };
    $worker = new Worker($queue->getQueueManager(), new Dispatcher(), $handler, fn () => false);
    $worker->daemon('default', 'default', new WorkerOptions(sleep: 0, maxTries: 0));
}

$replicas = array_slice($argv, 1);
for ($worker = 0; $worker < WORKERS; $worker++) {
    if (pcntl_fork() === 0) {
        work($replicas);
    }
}

$queue = connect($replicas)->getConnection();
for ($id = 1; true; $id++) {
    try {
        while ($id % 10 === 0 && $queue->size() > OPEN) {
            usleep(5000);
        }
        $queue->push('Job', ['id' => $id]);
        say("added $id");
    } catch (Exception $error) {
        say("unknown $id: {$error->getMessage()}");
        usleep(100_000);
    }
}
