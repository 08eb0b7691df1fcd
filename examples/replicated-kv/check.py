"""Sets new keys while faults act. Then checks that the cluster still has each key that it confirmed."""

import itertools
import os
import socket
import sys
import time

nodes = itertools.cycle(["kv1", "kv2", "kv3"])
node = next(nodes)


def call(request):
    """Returns the content of the reply. Gives the cluster three minutes to answer."""
    global node
    deadline = time.monotonic() + 180
    while time.monotonic() < deadline:
        try:
            with socket.create_connection((node, 6379), timeout=1) as connection:
                connection.sendall(f"{request}\r\n".encode())
                replies = connection.makefile()
                reply = replies.readline()
                if reply.startswith("$") and reply != "$-1\n":
                    reply = replies.readline()
                if reply.endswith("\n") and not reply.startswith("-"):
                    return reply.strip()
        except OSError:
            pass
        node = next(nodes)
        time.sleep(0.05)
    sys.exit("no node answers")


def check(number):
    if call(f"GET key{number}") != str(number):
        sys.exit(f"key {number} was confirmed, and is lost")


end = time.monotonic() + int(os.environ.get("SAMESTEP_FAULT_SECONDS", "10"))
count = 0
while count == 0 or time.monotonic() < end:
    assert call(f"SET key{count} {count}") == "+OK"
    node = next(nodes)
    check(count)
    count += 1
    time.sleep(0.1)
for number in range(count):
    check(number)
