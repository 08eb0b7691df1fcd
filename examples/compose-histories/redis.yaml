# The Redis of queue.yaml and lease.yaml. It syncs before each reply, so it loses nothing itself.
services:
  redis:
    # Redis does not start if a power cut has torn the end of its log, so repair that first.
    command: >-
      sh -c 'echo y | redis-check-aof --fix appendonlydir/*.manifest;
      exec redis-server --protected-mode no --appendonly yes --appendfsync always'
    working_dir: /data
    volumes: [/data]
    healthcheck:
      test: redis-cli ping | grep -q PONG
      interval: 5s
      start_period: 1m
      start_interval: 1s
