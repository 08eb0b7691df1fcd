# bullmq#4585: a worker takes no more jobs after an outage of Redis. RELEASE=bullmq-6.3.3 has the fix.
x-node: &node
  environment: ["NODE_PATH=${SERVERS:?}/${RELEASE:-bullmq-6.1.2}/node_modules"]
  volumes: [.:/app:ro]
  init: true

services:
  redis:
    # Redis refuses a log whose end a power cut has torn, so each start repairs that.
    command: >-
      sh -c 'test ! -e appendonlydir || echo y | redis-check-aof --fix appendonlydir/appendonly.aof.manifest;
      exec redis-server --protected-mode no --appendonly yes --appendfsync always'
    environment: ["PATH=${SERVERS}/redis-8.8.0/bin:/usr/bin:/bin"]
    working_dir: /data
    volumes: [/data]
    restart: always
  worker:
    <<: *node
    command: node /app/apps/worker.js
    depends_on: [redis]
    restart: always
  client:
    <<: *node
    command: node /app/clients/bullmq.js

x-samestep:
  clients: [client]
  share: ["${SERVERS}"]
