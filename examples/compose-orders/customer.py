"""Places orders while faults act. Then checks that the shop still has each order that it confirmed."""

import os
import sys
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPException


def request(method, order):
    """Returns the status, or the error if the shop does not answer."""
    try:
        with closing(HTTPConnection("shop", 8000, timeout=2)) as connection:
            connection.request(method, f"/{order}")
            return connection.getresponse().status
    except (OSError, HTTPException) as error:
        return error


def retry(method, order, statuses):
    """Gives the shop three minutes to answer with one of the statuses."""
    deadline = time.monotonic() + 180
    while (answer := request(method, order)) not in statuses:
        if time.monotonic() > deadline:
            sys.exit(f"{method} still fails after the faults: {answer!r}")
        time.sleep(0.5)
    return answer


end = time.monotonic() + int(os.environ.get("SAMESTEP_FAULT_SECONDS", "10"))
confirmed = []
order = 0
while time.monotonic() < end:
    order += 1
    if request("PUT", order) == 200:
        print(f"order {order} is confirmed", flush=True)
        confirmed.append(order)
    time.sleep(0.3)

# Without this order, a shop that confirms nothing would pass.
retry("PUT", order + 1, [200])
confirmed.append(order + 1)

for order in confirmed:
    if retry("GET", order, [200, 404]) == 404:
        sys.exit(f"order {order} was confirmed, and is lost")
