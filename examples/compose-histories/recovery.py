"""Repeats a request after the faults."""

import sys
import time


def retry(action, *arguments):
    """Gives the servers three minutes to recover. Returns the result of the action."""
    deadline = time.monotonic() + 180
    while True:
        try:
            return action(*arguments)
        except OSError as error:
            if time.monotonic() > deadline:
                sys.exit(f"{action.__name__} still fails after the faults: {error}")
        time.sleep(1)
