"""What usual.mjs does, for Python."""

import sys
import time

replicas = [(host, int(port)) for host, port in (address.split(':') for address in sys.argv[1:])]


def usually(work):
    last = time.monotonic()
    while True:
        try:
            work()
            now = time.monotonic()
            print(f'done after {round(1000 * (now - last))} ms', flush=True)
            last = now
        except AssertionError:
            raise
        except Exception as error:
            print(f'failed: {error}', flush=True)
        time.sleep(0.02)
