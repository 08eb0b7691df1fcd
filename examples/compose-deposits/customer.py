"""Makes deposits while faults act. Then checks that each confirmed one was booked exactly once."""

import itertools
import os
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException


def request(method, deposit):
    """Returns the number in the answer."""
    with closing(HTTPConnection("web", 8000, timeout=3)) as connection:
        connection.request(method, f"/{deposit}")
        response = connection.getresponse()
        body = response.read().decode()
    if response.status != 200 or not body:
        raise OSError(f"status {response.status}: {body}")
    return int(body)


def pay_in():
    # A request that failed may have had its effect, so each attempt has a new number.
    deposit = next(numbers)
    request("PUT", deposit)
    confirmed.append(deposit)


def retry(action, *arguments):
    """Gives the bank three minutes to recover. Returns the result of the action."""
    deadline = time.monotonic() + 180
    while True:
        try:
            return action(*arguments)
        except (OSError, HTTPException) as error:
            if time.monotonic() > deadline:
                sys.exit(f"{action.__name__} still fails after the faults: {error}")
        time.sleep(1)


end = time.monotonic() + int(os.environ.get("SAMESTEP_FAULT_SECONDS", "10"))
numbers = itertools.count(1)
confirmed = []
while time.monotonic() < end:
    with suppress(OSError, HTTPException):
        pay_in()
    time.sleep(0.5)

# Without this deposit, a bank that confirms nothing would pass.
retry(pay_in)

for deposit in confirmed:
    if (count := retry(request, "GET", deposit)) != 1:
        sys.exit(f"deposit {deposit} was " + ("booked more than once" if count else "confirmed, and is lost"))
