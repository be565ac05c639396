"""What the Python clients share. See ../recipes.ts for their environment and output."""

import itertools
import os
import time

password, key, role = (os.environ[name] for name in ('PASSWORD', 'KEY', 'ROLE'))


def say(line):
    os.write(1, f'{line}\n'.encode())


def write_forever(version, write, interval=0.2):
    """Calls `write` with 1, 2, 3 and so on. A call that fails is not repeated."""
    say(f'version {version}')
    for id in itertools.count(1):
        try:
            write(id)
            say(f'added {id}')
        except Exception as error:
            say(f'failed {id} {error!r}')
        time.sleep(interval)


def perform(id):
    if id % 15 == 0:
        time.sleep(1.5)
    say(f'done {id}')
