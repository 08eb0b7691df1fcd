# Three nodes, and a client that checks their data. No service has an image, so they run the programs of this machine.
# Any file can be the secret of a test.
x-node: &node
  volumes: [./target/release/replicated-kv:/app/replicated-kv:ro, ./check.py:/app/check.py:ro, /data]
  security_opt: [seccomp=unconfined] # As in Docker, this allows io_uring.

services:
  kv1:
    <<: *node
    command: /app/replicated-kv /data --id 1 --listen 0.0.0.0:6379 --founders kv1:6379,kv2:6379,kv3:6379 --secret-file /app/check.py
  kv2:
    <<: *node
    command: /app/replicated-kv /data --id 2 --listen 0.0.0.0:6379 --founders kv1:6379,kv2:6379,kv3:6379 --secret-file /app/check.py
  kv3:
    <<: *node
    command: /app/replicated-kv /data --id 3 --listen 0.0.0.0:6379 --founders kv1:6379,kv2:6379,kv3:6379 --secret-file /app/check.py
  client:
    command: python3 /app/check.py
    volumes: [./check.py:/app/check.py:ro]

x-samestep:
  clients: [client]
  duration: 10s
