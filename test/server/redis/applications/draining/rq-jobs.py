import os

from jobs import fill, mode, payload, perform, port
from redis import Redis
from rq import Queue, SimpleWorker

if mode == 'fill':
    queue = Queue(connection=Redis(port=port))
    # RQ compresses its jobs, so the payload is random.
    fill(lambda id: queue.enqueue(perform, id, os.urandom(len(payload)), result_ttl=0))
else:
    os.fork()
    SimpleWorker(['default'], connection=Redis(port=port)).work(logging_level='ERROR')
