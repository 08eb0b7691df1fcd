"""etcd, through its JSON gateway. Each number is a key."""

import base64
import json
from http.client import HTTPConnection, HTTPException

import workload


def encode(text):
    return base64.b64encode(text.encode()).decode()


class Etcd:
    def __init__(self, host):
        self.http = HTTPConnection(host, 2379, timeout=workload.TIMEOUT_SECONDS)

    def add(self, number):
        self.post("put", {"key": encode(f"set/{number}")})
        return True

    def read(self):
        pairs = self.post("range", {"key": encode("set/"), "range_end": encode("set0")}).get("kvs", [])
        return {int(base64.b64decode(pair["key"]).removeprefix(b"set/")) for pair in pairs}

    def post(self, method, request):
        try:
            self.http.request("POST", f"/v3/kv/{method}", json.dumps(request).encode())
            response = self.http.getresponse()
            body = response.read()
        except HTTPException as error:
            raise workload.Refusal(error) from error
        if response.status != 200:
            raise workload.Refusal(body)
        return json.loads(body)


workload.run(Etcd)
