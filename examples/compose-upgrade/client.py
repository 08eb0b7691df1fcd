"""Writes keys to random members of etcd while faults act. Then each member must have each confirmed key."""

import base64
import itertools
import json
import os
import random
import sys
import time
from http.client import HTTPConnection, HTTPException

MEMBERS = sys.argv[1:]


def call(member, method, **keys):
    """Returns the reply, or None after an error."""
    request = {name: base64.b64encode(key.encode()).decode() for name, key in keys.items()}
    connection = HTTPConnection(member, 2379, timeout=1)
    try:
        connection.request("POST", f"/v3/kv/{method}", json.dumps(request).encode())
        response = connection.getresponse()
        return json.loads(response.read()) if response.status == 200 else None
    except (OSError, HTTPException):
        return None
    finally:
        connection.close()


end = time.monotonic() + int(os.environ["SAMESTEP_FAULT_SECONDS"])
confirmed = set()
for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
    if call(random.choice(MEMBERS), "put", key=f"key/{number}"):
        confirmed.add(f"key/{number}")
    time.sleep(0.05)

for member in MEMBERS:
    while not (reply := call(member, "range", key="key/", range_end="key0")):
        time.sleep(0.5)
    if lost := confirmed - {base64.b64decode(pair["key"]).decode() for pair in reply.get("kvs", [])}:
        sys.exit(f"{member} lacks {len(lost)} confirmed keys")
