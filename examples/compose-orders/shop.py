"""A web service that keeps orders in Redis: PUT /ID stores one, and GET /ID finds it."""

import socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def redis(command):
    """Returns the reply of Redis, which must be a number."""
    with socket.create_connection(("db", 6379), timeout=1) as connection:
        connection.sendall(f"{command}\r\n".encode())
        reply = connection.makefile().readline()
    if not (reply.startswith(":") and reply.endswith("\n")):
        raise OSError(f"Redis replied {reply!r}")
    return int(reply[1:])


class Shop(BaseHTTPRequestHandler):
    def do_PUT(self):
        self.answer("SADD", status_for_zero=200)

    def do_GET(self):
        self.answer("SISMEMBER", status_for_zero=404)

    def answer(self, command, status_for_zero):
        try:
            status = 200 if redis(f"{command} orders {int(self.path[1:])}") else status_for_zero
        except OSError:
            status = 503
        self.send_response(status)
        self.end_headers()


ThreadingHTTPServer(("", 8000), Shop).serve_forever()
