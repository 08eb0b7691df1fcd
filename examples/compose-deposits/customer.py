"""Makes deposits while faults act. Then checks that each confirmed one was booked exactly once."""

import os
import sys
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPException


def request(method, deposit):
    """Returns the number in the answer, or None after an error."""
    try:
        with closing(HTTPConnection("web", 8000, timeout=3)) as connection:
            connection.request(method, f"/{deposit}")
            response = connection.getresponse()
            body = response.read().decode()
            if response.status != 200 or not body:
                raise OSError(body)
            return int(body)
    except (OSError, HTTPException) as error:
        print(f"{method} failed: {error}", file=sys.stderr)
        return None


end = time.monotonic() + int(os.environ.get("SAMESTEP_FAULT_SECONDS", "10"))
confirmed = []
deposit = 0
while time.monotonic() < end:
    deposit += 1
    if request("PUT", deposit) is not None:
        confirmed.append(deposit)
    time.sleep(0.5)

for deposit in confirmed:
    while (count := request("GET", deposit)) is None:
        time.sleep(1)
    if count != 1:
        sys.exit(f"deposit {deposit} was " + ("booked more than once" if count else "confirmed, and is lost"))
