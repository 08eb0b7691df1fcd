"""Works on the first job of the list. Its removal is the acknowledgement."""

import os
import time

from history import call
from stores import redis

FIXED = os.environ.get("FIXED") == "1"

while True:
    try:
        with call("dequeue") as dequeue:
            job = dequeue["value"] = redis("LINDEX", "jobs", 0)
        if job is None:
            time.sleep(1)
            continue
        if not FIXED:
            redis("LREM", "jobs", 1, job)
        time.sleep(0.4)  # The work.
        # The history has the ack when the job is done, even if Redis got it earlier.
        with call("ack", job):
            if FIXED:
                redis("LREM", "jobs", 1, job)
    except OSError as error:
        print(f"trying again: {error}", flush=True)
        time.sleep(0.5)
