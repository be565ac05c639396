from calls import key, password, perform, role, write_forever
from redis import Redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from rq import VERSION, Queue, Worker

# The recipe goes here.
if role == 'worker':
    Worker([key], connection=redis).work(logging_level='WARNING')
else:
    queue = Queue(key, connection=redis)
    # A worker forks for each job, so it could not keep up with the usual rate on a busy machine.
    write_forever(VERSION, lambda id: queue.enqueue(perform, id), interval=0.5)
