"""Locks and transactions of redis-py."""

import time

from redis.sentinel import Sentinel
from usual import replicas, usually

redis = Sentinel(replicas).master_for('mymaster')
tried = 0
acknowledged = 0


def work():
    global acknowledged
    since = time.monotonic()
    with redis.lock('redis-py:lock', timeout=1, blocking_timeout=2, sleep=0.02) as lock:
        other = redis.lock('redis-py:lock', timeout=1).acquire(blocking=False)
        # On a busy machine its time may be over.
        assert not other or time.monotonic() - since > 0.8, 'the lock has two holders'
        lock.extend(1)
    [visits] = redis.transaction(lambda pipe: count(pipe), 'redis-py:visits')
    acknowledged += 1
    assert acknowledged <= visits <= tried, f'{acknowledged} <= {visits} <= {tried}'


def count(pipe):
    # redis-py tries again by itself if the connection ends before the reply comes: then both may be done.
    global tried
    tried += 1
    visits = int(pipe.get('redis-py:visits') or 0)
    pipe.multi()
    pipe.incrby('redis-py:visits', 1)
    return visits


usually(work)
