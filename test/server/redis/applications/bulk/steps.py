"""What steps.mjs does, for Python."""

import json
import secrets
import sys

URL = f'redis://{sys.argv[1]}'
COUNT = int(sys.argv[2])
SMALL = secrets.token_urlsafe(750)
LARGE = secrets.token_urlsafe(375_000)


def batches():
    return [range(start, min(start + 1000, COUNT)) for start in range(0, COUNT, 1000)]


def step(run):
    """Runs a function with a queue name of its own, and prints what it found."""
    print(f'{run.__name__}: {json.dumps(run(run.__name__))}', flush=True)
