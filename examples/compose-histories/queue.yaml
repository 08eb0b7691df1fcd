# A worker removes each job from Redis before it does the work. With FIXED=1, it does so afterwards.
# No service has an image, so they run the redis-server and python3 of this machine.
include: [redis.yaml]
services:
  worker:
    command: python3 /app/worker.py
    environment: [FIXED]
    volumes: [.:/app:ro]
  producer:
    command: python3 /app/producer.py
    volumes: [.:/app:ro]

x-samestep:
  clients: [producer]
  duration: 10s
  checker: queue
