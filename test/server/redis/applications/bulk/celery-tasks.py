"""Celery with many tasks in each state, and with a large task. See steps.mjs."""

import json
import logging
import time

from celery import Celery
from celery.contrib.testing.worker import start_worker
from redis import Redis
from steps import COUNT, LARGE, SMALL, URL, batches, step

logging.disable(logging.CRITICAL)
app = Celery('tasks', broker=URL, backend=URL)
redis = Redis.from_url(URL)


@app.task
def echo(text):
    return text


def message(name):
    """A task as the broker stores it."""
    echo.apply_async([SMALL], queue=name, ignore_result=True)
    return redis.rpop(name)


@step
def purge(name):
    task = message(name)
    for batch in batches():
        redis.lpush(name, *[task] * len(batch))
    with app.connection() as connection:
        return [connection.default_channel.queue_purge(name), redis.llen(name)]


@step
def restore(name):
    """A delayed task waits at a worker, unacknowledged. If that worker dies, another one restores it to the queue."""
    entry = json.dumps([json.loads(message(name)), '', name])
    for batch in batches():
        redis.hset('unacked', mapping=dict.fromkeys(batch, entry))
        redis.zadd('unacked_index', dict.fromkeys(batch, 1))
    with app.connection() as connection:
        connection.default_channel.qos.restore_visible(num=COUNT, interval=1)
    return [redis.llen(name), redis.hlen('unacked')]


@step
def results(name):
    """The results of completed and of failed tasks are read all at once, as those of a group are."""
    found = []
    for state, result in [('SUCCESS', SMALL), ('FAILURE', ValueError(SMALL))]:
        app.backend.store_result(name + state, result, state)
        stored = redis.get(app.backend.get_key_for_task(name + state))
        ids = [f'{state}{number}' for number in range(COUNT)]
        for batch in batches():
            redis.mset({app.backend.get_key_for_task(ids[number]): stored for number in batch})
        found.append(len(list(app.backend.get_many(ids, interval=0))))
    return found


@step
def large(name):
    with start_worker(app, perform_ping_check=False, queues=[name]):
        result = echo.apply_async([LARGE], queue=name, countdown=0.01)
        while not result.ready():
            time.sleep(0.05)
        return result.result == LARGE
