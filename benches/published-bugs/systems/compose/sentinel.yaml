# A failover of Redis Sentinel loses confirmed writes, by design. It begins after 30 s without an answer, so only a long
# run can show it.
x-redis: &redis
  # A failover rewrites the file, and a restart keeps the changes.
  command: sh -c 'cp -n /etc/first.conf /data/own.conf && sync && exec ${SERVERS:?}/redis-8.8.0/bin/redis-server own.conf $$MODE'
  working_dir: /data
  restart: always
x-replica: &replica
  <<: *redis
  volumes: [/data, ../files/redis-replica.conf:/etc/first.conf:ro]
x-sentinel: &sentinel
  <<: *redis
  environment: [MODE=--sentinel]
  volumes: [/data, ../files/sentinel.conf:/etc/first.conf:ro]
x-client: &client
  command: /usr/bin/python3 -B /app/sentinel.py sentinel1 sentinel2 sentinel3
  volumes: [./clients:/app:ro]

services:
  redis1:
    <<: *redis
    volumes: [/data, ../files/redis.conf:/etc/first.conf:ro]
    networks: {default: {ipv4_address: 10.0.1.1}}
  redis2: *replica
  redis3: *replica
  sentinel1: *sentinel
  sentinel2: *sentinel
  sentinel3: *sentinel
  wait:
    <<: *client
    environment: [WAITS=1]
  client:
    <<: *client
    depends_on: {wait: {condition: service_completed_successfully}}

networks:
  default:
    ipam: {config: [{subnet: 10.0.0.0/16}]}

x-samestep:
  clients: [client]
  duration: 120s
  share: ["${SERVERS}"]
