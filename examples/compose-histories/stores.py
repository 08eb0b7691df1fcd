"""Small drivers for Redis and PostgreSQL, so that the examples need no package. Each error is an OSError."""

import socket
import struct


def redis(*words):
    """Returns the reply, which must be a number, a list of numbers, or None."""
    request = f"*{len(words)}\r\n" + "".join(f"${len(str(word))}\r\n{word}\r\n" for word in words)
    with socket.create_connection(("redis", 6379), timeout=1) as connection:
        connection.sendall(request.encode())
        return redis_reply(connection.makefile())


def redis_reply(replies):
    line = replies.readline()
    if line == "$-1\n":
        return None
    if line.startswith("$"):
        line = ":" + replies.readline()
    if not (line.startswith((":", "*")) and line.endswith("\n")):
        raise OSError(f"Redis replied {line!r}")
    number = int(line[1:])
    return [redis_reply(replies) for _ in range(number)] if line.startswith("*") else number


def sql(host, statements):
    """Returns the text in the only column of each row of all statements. Null is None."""
    start = struct.pack("!i", 3 << 16) + b"user\0postgres\0\0"
    query = statements.encode() + b"\0"
    with socket.create_connection((host, 5432), timeout=1) as connection:
        connection.sendall(with_length(start) + b"Q" + with_length(query) + b"X" + with_length(b""))
        replies = connection.makefile("rb")
        rows = []
        ready_count = 0
        # The server says that it is ready after the start, and again after the last statement.
        while ready_count < 2:
            kind = read(replies, 1)
            body = read(replies, struct.unpack("!i", read(replies, 4))[0] - 4)
            if kind == b"E":
                raise OSError(f"PostgreSQL replied {body!r}")
            if kind == b"D":
                rows.append(body[6:].decode() or None)
            ready_count += kind == b"Z"
        return rows


def with_length(body):
    return struct.pack("!i", len(body) + 4) + body


def read(file, count):
    data = file.read(count)
    if len(data) < count:
        raise OSError("PostgreSQL closed the connection")
    return data
