"""Jobs of RQ. It takes a job without acknowledging it, so the one that is on its way at a kill may be lost."""

import os
import threading

from jobs import add_jobs, perform, replicas, taking
from redis.exceptions import RedisError
from redis.sentinel import Sentinel
from rq import Queue, SimpleWorker

# A worker hears orders in a thread, which ends with an error when its replica is killed. The next worker has another.
threading.excepthook = lambda _: None
redis = Sentinel(replicas).master_for('mymaster')

WORKERS = 4


class Taking(Queue):
    dequeue_any = classmethod(taking(Queue.dequeue_any.__func__))


class Worker(SimpleWorker):
    queue_class = Taking
    execute_job = taking(SimpleWorker.execute_job)


queue = Taking('work', connection=redis)
if all(os.fork() for _ in range(WORKERS - 1)):
    add_jobs(lambda id: queue.enqueue(perform, id, result_ttl=0))
while True:
    try:
        Worker([queue], connection=redis).work(logging_level='CRITICAL')
    except RedisError:
        pass
