"""NATS JetStream, with one stream on three servers. Each number is the subject of a message."""

import json
import os
import socket
import sys

import workload


class Nats:
    def __init__(self, host):
        self.socket = socket.create_connection((host, 4222), workload.TIMEOUT_SECONDS)
        self.reader = self.socket.makefile("rb")
        self.inbox = f"_INBOX.{os.urandom(8).hex()}"
        options = json.dumps({"verbose": False, "headers": True, "no_responders": True})
        self.socket.sendall(f"CONNECT {options}\r\nSUB {self.inbox} 1\r\n".encode())

    def create(self):
        stream = {"name": "set", "subjects": ["set.*"], "num_replicas": 3, "allow_direct": True}
        return self.request("$JS.API.STREAM.CREATE.set", stream)

    def add(self, number):
        return self.request(f"set.{number}", number)

    def read(self):
        info = self.request("$JS.API.STREAM.INFO.set", {"subjects_filter": "set.*"})
        # Without a leader, a follower can answer from its own state.
        if "leader" not in info.get("cluster", {}):
            raise workload.Refusal("the stream has no leader")
        return {int(subject.removeprefix("set.")) for subject in info["state"].get("subjects", {})}

    def lacks(self, receipts):
        """Any replica answers a direct read. One that lags has no message, but never a wrong one."""
        stored = {it: self.call("$JS.API.DIRECT.GET.set", {"seq": receipts[it]["seq"]}) for it in receipts}
        if wrong := [number for number, body in stored.items() if body not in (b"", b"%d" % number)]:
            sys.exit(f"{len(wrong)} confirmed writes are lost")
        return [number for number, body in stored.items() if not body]

    def request(self, subject, value):
        reply = json.loads(self.call(subject, value))
        if "error" in reply:
            raise workload.Refusal(reply["error"])
        return reply

    def call(self, subject, value):
        """Returns the body of the reply. An error ends the connection, so no reply can belong to an earlier request."""
        body = json.dumps(value)
        self.socket.sendall(f"PUB {subject} {self.inbox} {len(body)}\r\n{body}\r\n".encode())
        while words := self.reader.readline().split():
            if words[0] == b"PING":
                self.socket.sendall(b"PONG\r\n")
            elif words[0] in (b"MSG", b"HMSG"):
                message = self.reader.read(int(words[-1]) + 2)[:-2]
                if message.startswith(b"NATS/1.0 503") or len(message) < int(words[-1]):
                    raise workload.Refusal("no server has answered")
                return message[int(words[-2]) if words[0] == b"HMSG" else 0 :]
        raise workload.Refusal("the connection is closed")


if "CREATES" in os.environ:
    workload.Session(Nats).insist(Nats.create)
else:
    workload.run(Nats)
