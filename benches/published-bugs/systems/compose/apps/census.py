"""An ASGI application whose only page has the number of living workers."""

import fcntl
import os
from pathlib import Path

DIRECTORY = Path("/tmp/workers")
DIRECTORY.mkdir(exist_ok=True)
# The kernel releases this lock when the worker dies.
OWN_FILE = (DIRECTORY / str(os.getpid())).open("w")
fcntl.flock(OWN_FILE, fcntl.LOCK_EX)


def is_locked(path):
    with path.open() as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


async def app(_scope, _receive, send):
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": b"%d" % sum(map(is_locked, DIRECTORY.iterdir()))})
