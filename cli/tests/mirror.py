"""A primary that copies each number to its mirrors, and a client that records its calls.

With MODE=waits, the primary waits for each mirror that answers its pings.
"""

import json
import os
import socket
import sys
import threading
import time


def ask(host, request, timeout):
    try:
        with socket.create_connection((host, 80), timeout) as connection:
            connection.sendall(request.encode() + b"\n")
            return connection.makefile().readline()
    except OSError:
        return ""


def answer(connection):
    with connection:
        verb, _, number = connection.makefile().readline().partition(" ")
        if verb in ("add", "copy") and number.endswith("\n"):
            os.write(LOG, b"\n" + number.encode())
            os.fsync(LOG)
        for mirror in sys.argv[2:] if verb == "add" else []:
            while not ask(mirror, f"copy {number.strip()}", 0.4) and os.environ["MODE"] == "waits" and ask(mirror, "ping", 0.4):
                time.sleep(5)
        if verb != "add" or number.endswith("\n"):
            connection.sendall(json.dumps(stored() if verb == "read\n" else []).encode() + b"\n")


def stored():
    with open("/data/log") as log:
        return sorted({int(line[1:]) for line in log if line[:1] == "#" and line[1:-1].isdigit() and line[-1] == "\n"})


def call(process, f, value, request):
    with open(os.environ["SAMESTEP_HISTORY"], "a", buffering=1) as history:
        print(json.dumps({"process": process, "type": "invoke", "f": f, "value": value}), file=history)
        is_done = (reply := ask("db1", request, 2)).endswith("\n")
        value = json.loads(reply) if is_done and f == "read" else value
        print(json.dumps({"process": process, "type": "ok" if is_done else "info", "f": f, "value": value}), file=history)
    time.sleep(0.3)
    return is_done


if sys.argv[1] == "client":
    end, number = time.monotonic() + int(os.environ["SAMESTEP_FAULT_SECONDS"]), 0
    while not call(number := number + 1, "add", number, f"add #{number}") or time.monotonic() < end:
        pass
    while not call(number := number + 1, "read", None, "read"):
        pass
else:
    LOG = os.open("/data/log", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    listener = socket.create_server(("", 80))
    while True:
        threading.Thread(target=answer, args=[listener.accept()[0]], daemon=True).start()
