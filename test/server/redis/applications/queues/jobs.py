"""What jobs.mjs does, for Python."""

import functools
import pathlib
import re
import sys
import threading

from redis.exceptions import RedisError

sys.path.append(str(pathlib.Path(__file__).parents[1]))
from usual import replicas  # noqa: E402, F401

free = threading.Semaphore(100)


def say(line):
    sys.stdout.write(f'{line}\n')
    sys.stdout.flush()


def perform(id):
    say(f'done {id}')
    free.release()


# Without a connection, or refused, nothing was taken.
NO_REPLY = re.compile('closed|reading|reset|UNKNOWN|timed out|Timeout')


def taking(take):
    """Says when `take` gets no reply: then a job may be lost."""

    @functools.wraps(take)
    def counted(*args, **options):
        try:
            return take(*args, **options)
        except (RedisError, OSError) as error:
            if NO_REPLY.search(str(error)):
                say(f'taken without a reply: {error}')
            raise

    return counted


def add_jobs(add):
    """Adds jobs in a thread, as fast as they are done. When `add` fails, the job may be in the queue or not."""

    def run():
        id = 0
        while True:
            free.acquire()
            id += 1
            try:
                add(id)
                say(f'added {id}')
            except Exception as error:
                say(f'unknown {id}: {error}')
                free.release()

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread
