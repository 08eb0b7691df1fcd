"""PostgreSQL. Each number is a row. Now and then, a write also asks for a checkpoint, which is otherwise due after minutes."""

import os
import random
import socket
import struct
import sys

import workload


class Postgres:
    def __init__(self, host):
        self.socket = socket.create_connection((host, 5432), workload.TIMEOUT_SECONDS)
        self.reader = self.socket.makefile("rb")
        self.send(b"", struct.pack("!i", 3 << 16) + b"user\0postgres\0\0")

    def create(self):
        return self.query("create table if not exists numbers (number int, filler text)")

    def add(self, number):
        if random.randrange(40) == 0:
            self.query("checkpoint")
        self.query(f"insert into numbers values ({number}, repeat('x', 500))")
        return True

    def read(self):
        return {int(row) for row in self.query("select number from numbers")}

    def query(self, text):
        return self.send(b"Q", text.encode() + b"\0")

    def send(self, kind, body):
        """Returns the first column of the reply."""
        self.socket.sendall(kind + struct.pack("!i", 4 + len(body)) + body)
        rows = []
        while len(header := self.reader.read(5)) == 5:
            kind, length = struct.unpack("!ci", header)
            body = self.reader.read(length - 4)
            if kind == b"Z":
                return rows
            if kind == b"E":
                raise workload.Refusal(body)
            if kind == b"D":
                rows.append(body[6:])
        raise workload.Refusal("the connection is closed")


if "CREATES" in os.environ:
    workload.Session(Postgres, sys.argv[1:2]).insist(Postgres.create)
    for replica in sys.argv[2:]:
        workload.Session(Postgres, [replica]).insist(Postgres.read)
else:
    workload.run(Postgres)
