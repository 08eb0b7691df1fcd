"""Small drivers for Redis and PostgreSQL, so that the example needs no package. Each error is an OSError."""

import socket
import struct
import sys


def redis(command):
    """Returns the reply, which must be a number or a short string. A missing value is None."""
    with socket.create_connection(("queue", 6379), timeout=1) as connection:
        connection.sendall(f"{command}\r\n".encode())
        replies = connection.makefile()
        reply = replies.readline()
        if reply == "$-1\n":
            return None
        if reply.startswith("$"):
            reply = ":" + replies.readline()
    if not (reply.startswith(":") and reply.endswith("\n")):
        raise OSError(f"Redis replied {reply!r}")
    return int(reply[1:])


def sql(statement):
    """Returns the number in the first column of the last row, or None without rows."""
    start = struct.pack("!i", 3 << 16) + b"user\0postgres\0\0"
    query = statement.encode() + b"\0"
    with socket.create_connection(("db", 5432), timeout=1) as connection:
        connection.sendall(with_length(start) + b"Q" + with_length(query) + b"X" + with_length(b""))
        replies = connection.makefile("rb")
        value = None
        ready_count = 0
        # The server says that it is ready after the start, and again after the commit.
        while ready_count < 2:
            kind = read(replies, 1)
            body = read(replies, struct.unpack("!i", read(replies, 4))[0] - 4)
            if kind == b"E":
                raise OSError(f"PostgreSQL replied {body!r}")
            if kind == b"D":
                value = int(body[6:])
            ready_count += kind == b"Z"
        return value


def with_length(body):
    return struct.pack("!i", len(body) + 4) + body


def read(file, count):
    data = file.read(count)
    if len(data) < count:
        raise OSError("PostgreSQL closed the connection")
    return data


if __name__ == "__main__":
    sql(sys.argv[1])
