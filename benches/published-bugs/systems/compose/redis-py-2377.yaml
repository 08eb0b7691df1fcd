# redis-py#2377: after a timeout, the client of a cluster never looks for the new master.
x-redis: &redis
  command: >-
    ${SERVERS:?}/redis-8.8.0/bin/redis-server /etc/redis.conf --cluster-enabled yes --cluster-node-timeout 2000
    --repl-diskless-sync-delay 0 --cluster-require-full-coverage no
  working_dir: /data
  volumes: [/data, ../files/redis.conf:/etc/redis.conf:ro]
  restart: always
x-client: &client
  command: /usr/bin/python3 -B /app/redis_cluster.py redis1 redis2 redis3 redis4
  volumes: [./clients:/app:ro]

services:
  redis1: *redis
  redis2: *redis
  redis3: *redis
  redis4: *redis
  found:
    <<: *client
    environment: [FOUNDS=1, "PYTHONPATH=${SERVERS}/redis-py-4.4.0"]
    depends_on: [redis1, redis2, redis3, redis4]
  client:
    <<: *client
    environment: ["PYTHONPATH=${SERVERS}/${RELEASE:-redis-py-4.3.4}"]
    depends_on: {found: {condition: service_completed_successfully}}

x-samestep:
  clients: [client]
  checker: set
  # After a power cut, Redis can have an empty cluster file, and then never starts again.
  faults: {power_cuts: 0, survives: 1}
  # A failover loses confirmed writes by design.
  known: [consistency of the history]
  share: ["${SERVERS}"]
