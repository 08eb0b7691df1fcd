"""Redis, with the master that a Sentinel names."""

import os
import socket

import workload


class Redis:
    def __init__(self, host, port):
        self.socket = socket.create_connection((host, port), workload.TIMEOUT_SECONDS)
        self.reader = self.socket.makefile("rb")

    def command(self, line):
        self.socket.sendall(f"{line}\r\n".encode())
        return self.reply()

    def reply(self):
        line = self.reader.readline().decode()
        kind, rest = line[:1], line[1:].strip()
        if kind == "*":
            return [self.reply() for _ in range(int(rest))]
        if kind == "$":
            return self.reader.read(int(rest) + 2).decode().strip()
        if kind not in ("+", ":"):
            raise workload.Refusal(line)
        return rest


class Sentinel:
    def __init__(self, host):
        self.sentinel = Redis(host, 26379)
        address, port = self.sentinel.command("SENTINEL GET-MASTER-ADDR-BY-NAME set")
        self.master = Redis(address, int(port))
        if self.master.command("ROLE")[0] != "master":
            raise workload.Refusal("the Sentinel has named a replica")

    def check_members(self):
        knows_all = "slaves=2,sentinels=3" in self.sentinel.command("INFO sentinel")
        if not knows_all or self.master.command("INFO replication").count("state=online") < 2:
            raise workload.Refusal("a member is missing")
        return True

    def add(self, number):
        return self.master.command(f"SADD set {number}")

    def read(self):
        return set(map(int, self.master.command("SMEMBERS set")))


if "WAITS" in os.environ:
    workload.Session(Sentinel).insist(Sentinel.check_members)
else:
    workload.run(Sentinel, settles=True)
