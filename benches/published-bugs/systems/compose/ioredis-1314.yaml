# ioredis#1314: the client stays with a master that hangs, although Sentinel has promoted a replica.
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
  volumes: [/data, ../files/sentinel-brief.conf:/etc/first.conf:ro]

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
    command: /usr/bin/python3 -B /app/sentinel.py sentinel1 sentinel2 sentinel3
    environment: [WAITS=1]
    volumes: [./clients:/app:ro]
  client:
    command: node /app/ioredis.js sentinel1 sentinel2 sentinel3
    environment: ["NODE_PATH=${SERVERS}/${RELEASE:-ioredis-4.24.4}/node_modules"]
    volumes: [./clients:/app:ro]
    depends_on: {wait: {condition: service_completed_successfully}}

networks:
  default:
    ipam: {config: [{subnet: 10.0.0.0/16}]}

x-samestep:
  clients: [client]
  checker: set
  # A failover loses confirmed writes by design.
  known: [consistency of the history]
  share: ["${SERVERS}"]
