# No service has an image, so they run the PostgreSQL, redis-server and python3 of this machine.
services:
  db:
    command: sh /app/db.sh
    user: "1000"
    volumes: [.:/app:ro, /data]
    healthcheck:
      test: python3 /app/stores.py 'select 1'
      interval: 1s
      start_period: 1m
      start_interval: 1s
  schema:
    command: python3 /app/stores.py 'create table bookings (deposit int ${UNIQUE-})'
    volumes: [.:/app:ro]
    depends_on:
      db: {condition: service_healthy}
  queue:
    # Redis does not start if a power cut has torn the end of its log, so repair that first.
    command: >-
      sh -c 'echo y | redis-check-aof --fix appendonlydir/*.manifest;
      exec redis-server --protected-mode no --appendonly yes --appendfsync always'
    working_dir: /data
    volumes: [/data]
    healthcheck:
      test: redis-cli ping | grep -q PONG
      interval: 1s
  web:
    command: python3 /app/web.py
    volumes: [.:/app:ro]
  worker:
    command: python3 /app/worker.py
    volumes: [.:/app:ro]
  customer:
    command: python3 /app/customer.py
    volumes: [.:/app:ro]

x-samestep:
  clients: [customer]
  jobs: [schema]
  duration: 10s
