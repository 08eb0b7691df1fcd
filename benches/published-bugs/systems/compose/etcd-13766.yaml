# etcd#13766: after a crash, a member lacks an entry that the others have.
x-member: &member
  command: >-
    ${SERVERS:?}/${RELEASE:-etcd-3.5.1}/bin/etcd --data-dir /data/etcd --logger zap --log-level warn
    --listen-client-urls http://0.0.0.0:2379 --listen-peer-urls http://0.0.0.0:2380
  volumes: [/data]
  restart: always
x-cluster: &cluster
  ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380

services:
  etcd1:
    <<: *member
    environment:
      <<: *cluster
      ETCD_NAME: etcd1
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd1:2380
  etcd2:
    <<: *member
    environment:
      <<: *cluster
      ETCD_NAME: etcd2
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd2:2380
  etcd3:
    <<: *member
    environment:
      <<: *cluster
      ETCD_NAME: etcd3
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd3:2380
  client:
    command: /usr/bin/python3 -B /app/etcd.py etcd1 etcd2 etcd3
    environment: [EACH_HOST=1]
    volumes: [./clients:/app:ro]

x-samestep:
  clients: [client]
