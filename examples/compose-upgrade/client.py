"""Writes keys to random members of etcd while faults act. Then each member must have each confirmed key."""

import base64
import itertools
import json
import os
import random
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException

MEMBERS = sys.argv[1:]


def call(member, method, **keys):
    request = {name: base64.b64encode(key.encode()).decode() for name, key in keys.items()}
    with closing(HTTPConnection(member, 2379, timeout=1)) as connection:
        connection.request("POST", f"/v3/kv/{method}", json.dumps(request).encode())
        response = connection.getresponse()
        body = response.read()
    if response.status != 200:
        raise OSError(f"status {response.status} from {member}: {body!r}")
    return json.loads(body)


def record(process, kind, f, value):
    """With a history, the search also checks that writes go on beside a faulty member."""
    with open(os.environ["SAMESTEP_HISTORY"], "a") as history:
        print(json.dumps({"process": process, "type": kind, "f": f, "value": value}), file=history)


def write():
    number = next(numbers)
    record(number, "invoke", "add", number)
    call(random.choice(MEMBERS), "put", key=f"key/{number}")
    record(number, "ok", "add", number)
    confirmed.add(number)


def read(member):
    process = next(numbers)
    record(process, "invoke", "read", None)
    reply = call(member, "range", key="key/", range_end="key0")
    stored = {int(base64.b64decode(pair["key"]).removeprefix(b"key/")) for pair in reply.get("kvs", [])}
    record(process, "ok", "read", sorted(stored))
    return stored


def retry(action, *arguments):
    """Gives the cluster three minutes to recover. Returns the result of the action."""
    deadline = time.monotonic() + 180
    while True:
        try:
            return action(*arguments)
        except (OSError, HTTPException) as error:
            if time.monotonic() > deadline:
                sys.exit(f"{action.__name__} still fails after the faults: {error}")
        time.sleep(1)


end = time.monotonic() + int(os.environ["SAMESTEP_FAULT_SECONDS"])
confirmed, numbers = set(), itertools.count()
while time.monotonic() < end:
    with suppress(OSError, HTTPException):
        write()
    time.sleep(0.05)

# Without this key, a cluster that confirms nothing would pass.
retry(write)

for member in MEMBERS:
    if lost := confirmed - retry(read, member):
        sys.exit(f"{member} lacks {len(lost)} confirmed keys")
