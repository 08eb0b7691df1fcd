# The server on two shards, and a client that checks its data. No service has an image, so they run the programs of this machine.
services:
  kv:
    command: /app/durable-kv /data --listen 0.0.0.0:6380 --shards 2 --segment-bytes 16384
    volumes: [./target/release/durable-kv:/app/durable-kv:ro, /data]
    security_opt: [seccomp=unconfined] # As in Docker, this allows io_uring.
  client:
    command: python3 /app/check.py
    volumes: [./check.py:/app/check.py:ro]

x-samestep:
  clients: [client]
  duration: 5s
