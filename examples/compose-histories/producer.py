"""Enqueues jobs while faults act. Then reads the jobs that are left."""

import os
import time
from contextlib import suppress

from history import call
from recovery import retry
from stores import redis


def enqueue(job):
    with call("enqueue", job):
        redis("RPUSH", "jobs", job)


end = time.monotonic() + int(os.environ.get("SAMESTEP_FAULT_SECONDS", "10"))
job = 1
while time.monotonic() < end:
    # After an error, the next round offers the same job again.
    with suppress(OSError):
        enqueue(job)
        job += 1
    time.sleep(0.5)

# Without this job, a queue that accepts none after a crash would pass.
retry(enqueue, job)
time.sleep(2)  # Without faults, the worker finishes in this time.

with call("drain") as drain:
    drain["value"] = retry(redis, "LRANGE", "jobs", 0, -1)
