"""An HTTP server with a thread per connection. Each request increments a counter in SQLite, and gets its value."""

import sqlite3
import threading
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

lock = threading.Lock()
database = sqlite3.connect("count.db", check_same_thread=False)
database.executescript("""
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = FULL;
    CREATE TABLE IF NOT EXISTS counts (count INTEGER PRIMARY KEY);
""")


class Handler(BaseHTTPRequestHandler):
    timeout = 2

    def do_POST(self):
        with lock, database:
            count = str(database.execute("INSERT INTO counts DEFAULT VALUES").lastrowid)
        self.send_response(200)
        self.send_header("Content-Length", len(count))
        self.end_headers()
        self.wfile.write(count.encode())


ThreadingTCPServer.allow_reuse_address = True
ThreadingTCPServer(("0.0.0.0", 80), Handler).serve_forever()
