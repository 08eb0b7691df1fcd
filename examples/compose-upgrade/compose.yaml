# Three members of etcd, which are upgraded under faults. OLD and NEW are the paths of two executables.
x-member: &member
  entrypoint:
    - sh
    - -c
    - exec $$0 --name $$HOSTNAME --advertise-client-urls http://$$HOSTNAME:2379
      --initial-advertise-peer-urls http://$$HOSTNAME:2380
  command: ${OLD:?}
  environment:
    ETCD_DATA_DIR: /data/etcd
    ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_SNAPSHOT_COUNT: ${SNAPSHOT_COUNT:-100000}
  volumes: [/data]
  restart: always

services:
  etcd1: *member
  etcd2: *member
  etcd3: *member
  client:
    command: python3 -B /app/client.py etcd1 etcd2 etcd3
    volumes: [.:/app:ro]

x-samestep:
  clients: [client]
  checker: set
  faults: {survives: 1}
  vary:
    SNAPSHOT_COUNT: [100000, 50]
  upgrade:
    etcd1: &versions ["${OLD}", "${NEW:?}"]
    etcd2: *versions
    etcd3: *versions
