"""Places orders while faults act. Then checks that the shop still has each order that it confirmed."""

import os
import sys
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPException


def request(method, order):
    """Returns the status, or None if the shop does not answer."""
    try:
        with closing(HTTPConnection("shop", 8000, timeout=2)) as connection:
            connection.request(method, f"/{order}")
            return connection.getresponse().status
    except (OSError, HTTPException):
        return None


end = time.monotonic() + int(os.environ.get("SAMESTEP_FAULT_SECONDS", "10"))
confirmed = []
order = 0
while time.monotonic() < end:
    order += 1
    if request("PUT", order) == 200:
        print(f"order {order} is confirmed", flush=True)
        confirmed.append(order)
    time.sleep(0.3)

for order in confirmed:
    while (status := request("GET", order)) not in (200, 404):
        time.sleep(0.5)
    if status == 404:
        sys.exit(f"order {order} was confirmed, and is lost")
