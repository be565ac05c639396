"""RQ with many jobs in each state, and with a large job. See steps.mjs."""

from datetime import datetime, timezone

from redis import Redis
from rq import Queue, SimpleWorker
from rq.scheduler import RQScheduler
from steps import COUNT, LARGE, SMALL, URL, batches, step

redis = Redis.from_url(URL)
# A function that returns its argument.
ECHO = 'os.fspath'


def filled(name, registry=None, numbers=batches()):
    """A queue with copies of one job: waiting, or in a registry with a score that is long past."""
    queue = Queue(name, connection=redis)
    job = queue.enqueue(ECHO, SMALL)
    for batch in numbers:
        ids = [f'{name}{number}' for number in batch]
        with redis.pipeline(transaction=False) as pipeline:
            for id in ids:
                pipeline.copy(job.key, job.key_for(id))
            if registry is None:
                pipeline.rpush(queue.key, *ids)
            else:
                pipeline.zadd(getattr(queue, registry).key, dict.fromkeys(ids, 1))
            pipeline.execute()
    job.delete()
    return queue


def promote_due(queue):
    scheduler = RQScheduler([queue], connection=redis, logging_level='CRITICAL')
    scheduler.acquire_locks()
    while redis.zcard(queue.scheduled_job_registry.key) > 0:
        scheduler.enqueue_scheduled_jobs()


@step
def add(name):
    queue = Queue(name, connection=redis)
    for batch in batches():
        queue.enqueue_many([Queue.prepare_data(ECHO, [SMALL]) for _ in batch])
    return [len(queue.job_ids), queue.empty(), queue.count]


@step
def promote(name):
    queue = filled(name, 'scheduled_job_registry')
    promote_due(queue)
    return queue.count


@step
def clean_finished(name):
    registry = filled(name, 'finished_job_registry').finished_job_registry
    before = redis.zcard(registry.key)
    registry.cleanup()
    return [before, registry.count]


@step
def clean_failed(name):
    queue = filled(name, 'failed_job_registry')
    queue.failed_job_registry.requeue(f'{name}{COUNT - 1}')
    queue.failed_job_registry.cleanup()
    return [queue.count, queue.failed_job_registry.count]


@step
def clean_abandoned(name):
    """One transaction moves the jobs of dead workers to the failed ones. Each worker has one: at most 1,000 here."""
    queue = filled(name, 'started_job_registry', batches()[:1])
    queue.started_job_registry.cleanup()
    return [queue.started_job_registry.count, queue.failed_job_registry.count]


@step
def large(name):
    queue = Queue(name, connection=redis)
    job = queue.enqueue_at(datetime.fromtimestamp(1, timezone.utc), ECHO, LARGE)
    promote_due(queue)
    SimpleWorker([queue], connection=redis).work(burst=True, logging_level='CRITICAL')
    return [job.return_value() == LARGE, queue.finished_job_registry.count]
