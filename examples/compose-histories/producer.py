"""Enqueues jobs while faults act. Then reads the jobs that are left."""

import os
import time
from contextlib import suppress

from history import call
from stores import redis

end = time.monotonic() + int(os.environ.get("SAMESTEP_FAULT_SECONDS", "10"))
job = 1
# The checker needs a confirmed job, even if the faults have left no time for one.
while time.monotonic() < end or job == 1:
    # After an error, the next round offers the same job again.
    with suppress(OSError), call("enqueue", job):
        redis("RPUSH", "jobs", job)
        job += 1
    time.sleep(0.5)

with call("drain") as drain:
    while drain["value"] is None:
        time.sleep(0.5)
        with suppress(OSError):
            drain["value"] = redis("LRANGE", "jobs", 0, -1)
