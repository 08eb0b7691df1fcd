"""PUT /ID queues a deposit. GET /ID returns the number of its bookings, once the queue is empty."""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from stores import redis, sql


class Bank(BaseHTTPRequestHandler):
    def do_PUT(self):
        self.answer(lambda deposit: redis(f"RPUSH deposits {deposit}"))

    def do_GET(self):
        self.answer(count_bookings)

    def answer(self, action):
        try:
            status, body = 200, f"{action(int(self.path[1:]))}"
        except OSError as error:
            status, body = 503, f"{error}"
        self.send_response(status)
        self.send_header("Content-Length", len(body.encode()))
        self.end_headers()
        self.wfile.write(body.encode())


def count_bookings(deposit):
    if redis("LLEN deposits"):
        raise OSError("deposits are still queued")
    return sql(f"select count(*) from bookings where deposit = {deposit}")


ThreadingHTTPServer(("", 8000), Bank).serve_forever()
