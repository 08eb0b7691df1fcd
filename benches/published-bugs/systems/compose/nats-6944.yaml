# nats-server#6944: changes of the leader lose committed entries, although the servers sync before they confirm.
x-server: &server
  command: >-
    sh -c 'exec ${SERVERS:?}/${RELEASE:-nats-2.10.25}/bin/nats-server --config /etc/nats.conf --name $$HOSTNAME
    --cluster_name set --cluster nats://0.0.0.0:6222 --routes nats://nats1:6222,nats://nats2:6222,nats://nats3:6222'
  volumes: [/data, "../files/nats-sync-always.conf:/etc/nats.conf:ro"]
  restart: always
x-client: &client
  command: /usr/bin/python3 -B /app/nats.py nats1 nats2 nats3
  volumes: [./clients:/app:ro]

services:
  nats1: *server
  nats2: *server
  nats3: *server
  create:
    <<: *client
    environment: [CREATES=1]
  client:
    <<: *client
    environment: [EACH_HOST=1]
    depends_on: {create: {condition: service_completed_successfully}}

x-samestep:
  clients: [client]
  share: ["${SERVERS}"]
