"""Takes the lease of a report for one second, prepares the report, and writes it well before the lease expires."""

import itertools
import os
import time

from history import Refused, call
from stores import redis

ACQUIRE = "return redis.call('SET', KEYS[1], 1, 'NX', 'PX', 1000) and redis.call('INCR', KEYS[2])"
WRITE = "redis.call('SET', KEYS[1], ARGV[1]) return 1"
if os.environ.get("FIXED") == "1":
    WRITE = "if tonumber(ARGV[1]) < tonumber(redis.call('GET', KEYS[1]) or 0) then return 0 end " + WRITE

for report in itertools.cycle(["sales", "stock"]):
    try:
        with call("acquire", {"lease": report}) as acquire:
            token = redis("EVAL", ACQUIRE, 2, f"lease:{report}", f"token:{report}")
            if token is None:
                raise Refused(f"another reporter has the lease of {report}")
            acquire["value"] = {"lease": report, "token": token}
        time.sleep(0.7)  # The work.
        with call("write", {"lease": report, "token": token}):
            if not redis("EVAL", WRITE, 1, report, token):
                raise Refused(f"token {token} of {report} is outdated")
    except OSError as error:
        print(f"trying again: {error}", flush=True)
        time.sleep(0.4)
