<?php
// These steps of test/system/backlogs build and clear a backlog of Laravel's queue. See ../bulk/steps.mjs.

use Illuminate\Support\Str;

require __DIR__ . '/../bulk/steps.php';

runSteps([
    // The jobs are due, and are copies of one whose payload has 1 kB in all. Each has IDs as Laravel makes them.
    'fill' => function (int $count) use ($queue, $redis) {
        $queue->later(0, 'Job', ['text' => bin2hex(random_bytes(385))]);
        $template = json_decode($redis->zrange('queues:default:delayed', 0, 0)[0], true);
        $queue->clear('default');
        $copy = fn () => json_encode(array_replace($template, ['uuid' => Str::uuid(), 'id' => Str::random(32)]));
        foreach (array_chunk(range(1, $count), 500) as $batch) {
            $redis->zadd('queues:default:delayed', array_fill_keys(array_map($copy, $batch), time()));
        }
    },
    // The worker runs 100 jobs, and records them. Like Laravel's own, it reports an error and sleeps for a second.
    'work' => function () use ($queue, $redis) {
        for ($done = 0; $done < 100;) {
            try {
                $job = $queue->pop();
                $redis->sadd('done', $job->uuid());
                $job->delete();
                $done++;
            } catch (Exception $error) {
                echo "error: {$error->getMessage()}\n";
                sleep(1);
            }
        }
        return $done;
    },
    // A job whose reply was lost is reserved, and returns to the queue after `retry_after`.
    'inspect' => function (int $count) use ($redis) {
        $uuids = fn (array $jobs) => array_map(fn ($job) => json_decode($job)->uuid, $jobs);
        $found = [...$redis->smembers('done'), ...$uuids($redis->zrange('queues:default:reserved', 0, -1))];
        for ($start = 0; $start < $count; $start += 1000) {
            array_push($found, ...$uuids($redis->lrange('queues:default', $start, $start + 999)));
        }
        return ['delayed' => $redis->zcard('queues:default:delayed'), 'doneOrQueued' => count(array_unique($found))];
    },
]);
