"""What the Python programs of this directory share. See draining.slow.test.ts for their arguments and output."""

import itertools
import os
import sys

mode, port = sys.argv[1], int(sys.argv[2])
payload = 'x' * int(os.environ['JOB_BYTES'])


def say(line):
    os.write(1, f'{line}\n'.encode())


def fill(add):
    """Adds jobs until the cluster is full."""
    for id in itertools.count(1):
        try:
            add(id)
        except Exception as error:
            if 'maxmemory' not in str(error):
                raise
            return
        say(f'added {id}')


def perform(id, _payload):
    say(f'done {id}')
