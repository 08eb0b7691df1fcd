"""Adds ten numbers a second to a set while faults act. Then checks that it has each confirmed one.

The workload knows nothing of the bugs. An adapter is a class with `add` and `read`, whose constructor connects to a host.
With the variable EACH_HOST, each host has a writer of its own, and must have all numbers in the end. For that, an adapter
can define `lacks` instead of `read`. With READS_REPLICA, the first host takes the writes, the others take reads, and a
history has both.
"""

import itertools
import json
import os
import random
import sys
import threading
import time

TIMEOUT_SECONDS = 1


class Refusal(Exception):
    """The server has answered with an error."""


class Session:
    """Connects to the next host after each error."""

    def __init__(self, adapter, hosts=None):
        self.adapter = adapter
        self.hosts = itertools.cycle(hosts or sys.argv[1:])
        self.connection = None

    def attempt(self, call):
        """Returns the result of `call`, or None after an error."""
        try:
            self.connection = self.connection or self.adapter(next(self.hosts))
            return call(self.connection)
        except (OSError, ValueError, Refusal):
            self.connection = None
            return None

    def insist(self, call, seconds=30):
        end = time.monotonic() + seconds
        while (result := self.attempt(call)) is None:
            if time.monotonic() > end:
                sys.exit("the system is unavailable without faults")
            time.sleep(0.25)
        return result


def run(adapter, settles=False):
    """A system that `settles` gets more time before the last read."""
    if "EACH_HOST" in os.environ:
        return run_on_each_host(adapter)
    if "READS_REPLICA" in os.environ:
        return run_with_replicas(adapter)
    session = Session(adapter)
    seconds = int(os.environ["SAMESTEP_FAULT_SECONDS"])
    end = time.monotonic() + seconds
    confirmed = set()
    for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
        if session.attempt(lambda connection: connection.add(number)):
            confirmed.add(number)
        time.sleep(0.1)
    if settles:
        time.sleep(seconds / 5)
        session.connection = None
    if lost := confirmed - session.insist(lambda connection: connection.read(), max(seconds, 30)):
        sys.exit(f"{len(lost)} confirmed writes are lost")


def run_with_replicas(adapter):
    end = time.monotonic() + int(os.environ["SAMESTEP_FAULT_SECONDS"])
    primary, replicas = Session(adapter, sys.argv[1:2]), Session(adapter, sys.argv[2:])
    processes = itertools.count()

    def recorded(f, value, call):
        event = {"process": next(processes), "f": f, "value": value}
        with open(os.environ["SAMESTEP_HISTORY"], "a", buffering=1) as history:
            print(json.dumps({**event, "type": "invoke"}), file=history)
            result = call()
            event["value"] = sorted(result) if isinstance(result, set) else value
            print(json.dumps({**event, "type": "info" if result is None else "ok"}), file=history)

    for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
        recorded("add", number, lambda: primary.attempt(lambda connection: connection.add(number)))
        recorded("read", None, lambda: replicas.attempt(adapter.read))
        time.sleep(0.2)
    # The faults may have refused each add, and a history without a confirmed one proves nothing.
    primary.insist(adapter.read, 90)
    recorded("add", -1, lambda: primary.insist(lambda connection: connection.add(-1)))
    recorded("read", None, lambda: primary.insist(adapter.read))


def run_on_each_host(adapter):
    end = time.monotonic() + int(os.environ["SAMESTEP_FAULT_SECONDS"])
    sessions = [Session(adapter, [host]) for host in sys.argv[1:]]
    numbers, receipts = itertools.count(), {}

    def write(session):
        while time.monotonic() < end:
            number = next(numbers)
            if receipt := session.attempt(lambda connection: connection.add(number)):
                receipts[number] = receipt
            time.sleep(random.uniform(0, 0.2))

    def find_lost(connection):
        return connection.lacks(receipts) if hasattr(connection, "lacks") else receipts.keys() - connection.read()

    writers = [threading.Thread(target=write, args=[session]) for session in sessions]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
    for session in sessions:
        # A replica may lag.
        for wait in (0, 5, 30):
            time.sleep(wait)
            if not (lost := session.insist(find_lost, 90)):
                break
        else:
            sys.exit(f"{len(lost)} confirmed writes are lost")
