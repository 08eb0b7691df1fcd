"""Records calls in the history that Samestep's checkers judge. Outside of a simulation, it records nothing."""

import json
import os
import threading
from contextlib import contextmanager

FILE = os.open(os.environ.get("SAMESTEP_HISTORY", os.devnull), os.O_WRONLY | os.O_APPEND | os.O_CREAT)
# Threads of different containers have the same ids. This tells them apart in a report.
PROGRAM = os.urandom(1)[0] * 1000


class Refused(OSError):
    """Raise this in a call that had no effect, and never will. A timeout is no refusal."""


@contextmanager
def call(f, value=None, **fields):
    """Records the request that the block makes. Put a result into the "value" of the yielded event."""
    event = {"process": PROGRAM + threading.get_native_id(), "f": f, "value": value, **fields}
    append(event, "invoke")
    try:
        yield event
    except BaseException as error:
        append({**event, "value": value}, "fail" if isinstance(error, Refused) else "info")
        raise
    append(event, "ok")


def append(event, kind):
    # One unbuffered write keeps the lines whole, and in the order of real time.
    os.write(FILE, json.dumps({"type": kind, **event}).encode() + b"\n")
