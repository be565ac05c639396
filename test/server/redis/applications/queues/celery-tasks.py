"""Tasks and results of Celery. A worker takes a task before it acknowledges it, so one may be lost at a kill."""

import collections
import logging
import sys

from celery import Celery
from celery.contrib.testing.worker import start_worker
from celery.exceptions import TimeoutError
from jobs import add_jobs, perform, replicas, say, taking
from kombu.transport.redis import Channel

logging.disable(logging.CRITICAL)
url = ';'.join(f'sentinel://{host}:{port}' for host, port in replicas)
app = Celery('tasks', broker=url, backend=url)
# What a worker took and did not begin comes back after `visibility_timeout` seconds, by default an hour.
options = {'master_name': 'mymaster', 'socket_timeout': 2, 'visibility_timeout': 5}
app.conf.update(
    broker_transport_options=options,
    result_backend_transport_options=options,
    broker_connection_retry_on_startup=True,
    # A task is sent again when its reply is lost: then there are two.
    task_publish_retry=False,
)
Channel._brpop_read = taking(Channel._brpop_read)
performed = set()
# In their order. Only the thread that adds tasks may wait for results.
waiting = collections.deque()


@app.task(bind=True)
def double(self, id):
    if self.request.delivery_info.get('redelivered'):
        say(f'again {id}')
    perform(id)
    performed.add(id)
    return 2 * id


def check(id, result):
    """The notification of a result may be lost. Each new wait checks for the result first."""
    for _ in range(10):
        try:
            if result.get(timeout=3) != 2 * id:
                break
            return
        except TimeoutError:
            if id not in performed:
                return
    print(f'no result of {id}', file=sys.stderr)


def add(id):
    waiting.append((id, double.delay(id)))
    if len(waiting) > 50:
        check(*waiting.popleft())


with start_worker(app, perform_ping_check=False, pool='threads', concurrency=4):
    add_jobs(add).join()
