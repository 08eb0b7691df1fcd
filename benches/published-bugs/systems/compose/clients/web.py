"""Fetches a page four times a second while faults act. Then the page must count two workers."""

import os
import socket
import sys
import time

from workload import TIMEOUT_SECONDS, Session


def count_workers(host):
    with socket.create_connection((host, 8000), TIMEOUT_SECONDS) as link:
        link.sendall(b"GET / HTTP/1.0\r\n\r\n")
        return int(link.makefile("rb").read().partition(b"\r\n\r\n")[2])


session = Session(str)
end = time.monotonic() + int(os.environ["SAMESTEP_FAULT_SECONDS"])
while time.monotonic() < end:
    session.attempt(count_workers)
    time.sleep(0.25)
while session.insist(count_workers) != 2:
    if time.monotonic() > end + 60:
        sys.exit("a worker is missing")
    time.sleep(1)
