<?php
// Laravel's queue with many jobs in each state, and with large jobs. See steps.mjs. It keeps no completed jobs, and
// keeps failed ones outside of Redis.

require __DIR__ . '/steps.php';

/** Fills a state with jobs of 1 kB that are due, which is much faster than pushing them one by one. */
$fill = function (string $name, string $state, int $count) use ($queue, $redis): void {
    $queue->push('Job', ['text' => bin2hex(random_bytes(500))], $name);
    $template = json_decode($redis->lpop("queues:$name"), true);
    $redis->del("queues:$name:notify");
    foreach (array_chunk(range(1, $count), 1000) as $ids) {
        $jobs = array_map(fn ($id) => json_encode(['id' => "job$id"] + $template), $ids);
        $state === '' ? $redis->rpush("queues:$name", $jobs) : $redis->zadd("queues:$name$state", array_fill_keys($jobs, 1));
    }
};
$counts = fn (string $name) => [
    $redis->llen("queues:$name"),
    $redis->zcard("queues:$name:delayed"),
    $redis->zcard("queues:$name:reserved"),
];

/** Popping a job first moves all due jobs of a state back to the queue. */
$migrate = fn (string $state) => function (int $count, string $name) use ($fill, $queue, $counts, $state) {
    $fill($name, $state, $count);
    $queue->pop($name)->delete();
    return [$counts($name), $queue->clear($name)];
};

/** The job is delayed, released once, and then deleted. Its text needs escapes in JSON, as serialized objects do. */
$roundTrip = function (int $bytes, string $name) use ($queue, $counts) {
    $text = str_repeat('s:5:"a/b\c";i:7;', intdiv($bytes, 20));
    $queue->later(0, 'Job', ['text' => $text], $name);
    $queue->pop($name)->release();
    $job = $queue->pop($name);
    $job->delete();
    return [$job->payload()['data']['text'] === $text, $job->attempts(), $counts($name)];
};

runSteps([
    'clear' => function (int $count, string $name) use ($fill, $queue, $counts) {
        foreach ([':delayed', ':reserved', ''] as $state) {
            $fill($name, $state, $count);
        }
        return [$queue->size($name), $queue->clear($name), $counts($name)];
    },
    'promote' => $migrate(':delayed'),
    'retry' => $migrate(':reserved'),
    'medium' => fn (int $_, string $name) => $roundTrip(40_000, $name),
    'large' => fn (int $_, string $name) => $roundTrip(500_000, $name),
]);
