"""Adds five numbers a second to a set in Redis Cluster, and records each call. It knows nothing of the bug."""

import itertools
import json
import os
import socket
import sys
import time

import redis
from redis.cluster import ClusterNode, RedisCluster

HOSTS = [socket.gethostbyname(host) for host in sys.argv[1:]] if "FOUNDS" in os.environ else sys.argv[1:]
PROCESSES = itertools.count()


def found():
    """The first server gets the slot of the set, and the last one is its replica."""
    time.sleep(1)
    first, *others, replica = nodes = [redis.Redis(host, decode_responses=True) for host in HOSTS]
    for node, slots in zip([first, *others], [(0, 9999), (10000, 12999), (13000, 16383)]):
        node.execute_command("CLUSTER", "ADDSLOTSRANGE", *slots)
    for host in HOSTS[1:]:
        first.execute_command("CLUSTER", "MEET", host, 6379)
    while not all("cluster_state:ok" in node.execute_command("CLUSTER", "INFO") for node in nodes):
        time.sleep(0.5)
    replica.execute_command("CLUSTER", "REPLICATE", first.execute_command("CLUSTER", "MYID"))
    time.sleep(5)


def call(f, value, request):
    """Returns whether the call is confirmed."""
    global cluster
    event = {"process": next(PROCESSES), "f": f, "value": value}
    with open(os.environ["SAMESTEP_HISTORY"], "a", buffering=1) as history:
        print(json.dumps({**event, "type": "invoke"}), file=history)
        try:
            cluster = cluster or RedisCluster(startup_nodes=[ClusterNode(it, 6379) for it in HOSTS], socket_timeout=0.5)
            outcome = {"value": request(), "type": "ok"}
        except Exception as error:  # The library has errors of many kinds.
            print(repr(error), flush=True)
            outcome = {"type": "info"}
        print(json.dumps({**event, **outcome}), file=history)
    time.sleep(0.2)
    return outcome["type"] == "ok"


if "FOUNDS" in os.environ:
    found()
else:
    cluster, numbers = None, itertools.count()
    end = time.monotonic() + int(os.environ["SAMESTEP_FAULT_SECONDS"])
    for number in itertools.takewhile(lambda _: time.monotonic() < end, numbers):
        call("add", number, lambda: [cluster.sadd("set", number), number][1])
    cluster = None
    while not call("read", None, lambda: sorted(map(int, cluster.smembers("set")))):
        cluster = None
