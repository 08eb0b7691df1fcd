"""Servers and a faulty proxy on loopback, for the scripts that test a client library.

The import changes to a temporary directory. The exit removes it, and kills the processes of `start`.
"""

import atexit
import contextlib
import os
import socket
import subprocess
import sys
import tempfile
import threading

HOST = "127.0.0.1"
cleanup = contextlib.ExitStack()
atexit.register(cleanup.close)
os.chdir(cleanup.enter_context(tempfile.TemporaryDirectory()))


def pip_install(*packages):
    options = ["--quiet", "--disable-pip-version-check", "--no-warn-conflicts", "--root-user-action=ignore"]
    subprocess.run([sys.executable, "-m", "pip", "install", *options, "--target=packages", *packages], check=True)
    sys.path.insert(0, os.path.abspath("packages"))


def npm_install(*packages):
    subprocess.run(["npm", "install", "--silent", "--prefix=.", *packages], check=True)


def free_port():
    with socket.create_server((HOST, 0)) as listener:
        return listener.getsockname()[1]


def start(*command, **options):
    process = cleanup.enter_context(subprocess.Popen(map(str, command), **options))
    cleanup.callback(process.kill)
    return process


def start_redis(port):
    """Starts a Redis that syncs before each reply. Each port has its own data."""
    os.makedirs(str(port), exist_ok=True)
    options = f"--bind {HOST} --port {port} --dir {port} --appendonly yes --appendfsync always"
    server = start("redis-server", *options.split(), stdout=subprocess.PIPE)
    assert any(b"Ready to accept" in line for line in server.stdout), "Redis did not start"
    return server


def start_proxy(port, on_request=lambda data: True, on_reply=lambda data: True):
    """Returns the port of a proxy. If a callback returns False, the proxy drops that data and closes the connection."""
    listener = socket.create_server((HOST, 0))

    def forward(source, target, allows):
        with contextlib.suppress(OSError):
            while (data := source.recv(65536)) and allows(data):
                target.sendall(data)
        for end in source, target:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def accept():
        while True:
            client, _ = listener.accept()
            server = socket.create_connection((HOST, port))
            for direction in (client, server, on_request), (server, client, on_reply):
                threading.Thread(target=forward, args=direction, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return listener.getsockname()[1]


def cut_at(*texts):
    """Returns a callback of the proxy that closes the connection once at each of these texts, in order."""
    remaining = list(texts)

    def allows(data):
        if remaining and remaining[0] in data:
            del remaining[0]
            return False
        return True

    return allows
