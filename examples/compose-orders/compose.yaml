# No service has an image, so they run the redis-server and python3 of this machine.
services:
  db:
    # Redis does not start if a power cut has torn the end of its log, so repair that first.
    command: >-
      sh -c 'echo y | redis-check-aof --fix appendonlydir/*.manifest;
      exec redis-server --protected-mode no --appendonly yes --appendfsync ${FSYNC:-everysec}'
    working_dir: /data
    volumes: [/data]
    healthcheck:
      test: redis-cli ping | grep -q PONG
      interval: 1s
  shop:
    command: python3 /app/shop.py
    volumes: [.:/app:ro]
    depends_on:
      db: {condition: service_healthy}
  customer:
    command: python3 /app/customer.py
    volumes: [.:/app:ro]

x-samestep:
  clients: [customer]
  duration: 10s
