"""Sets new keys while faults act. Then checks that the server still has each key that it confirmed."""

import os
import socket
import sys
import time


def call(*words):
    """Returns the content of the reply. Gives the server three minutes to answer."""
    request = f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
    deadline = time.monotonic() + 180
    while time.monotonic() < deadline:
        try:
            with socket.create_connection(("kv", 6380), timeout=1) as connection:
                connection.sendall(request.encode())
                replies = connection.makefile()
                reply = replies.readline()
                if reply.startswith("$") and reply != "$-1\n":
                    reply = replies.readline()
                if reply.endswith("\n"):
                    return reply.strip()
        except OSError:
            pass
        time.sleep(0.1)
    sys.exit("the server does not answer")


def check(number):
    if call("GET", f"key {number}") != str(number):
        sys.exit(f"key {number} was confirmed, and is lost")


end = time.monotonic() + int(os.environ.get("SAMESTEP_FAULT_SECONDS", "5"))
count = 0
while count == 0 or time.monotonic() < end:
    assert call("SET", f"key {count}", str(count)) == "+OK"
    # Garbage makes the shards compact their logs.
    assert call("SET", f"garbage {count % 8}", "x" * 4000) == "+OK"
    check(count // 2)
    count += 1
    time.sleep(0.1)
for number in range(count):
    check(number)
