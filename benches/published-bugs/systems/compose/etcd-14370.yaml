# etcd#14370: a single member confirms a write before its fsync. RELEASE=etcd-3.4.23 has the fix.
services:
  etcd:
    command: >-
      ${SERVERS:?}/${RELEASE:-etcd-3.5.1}/bin/etcd --data-dir /data/etcd --logger zap --log-level warn
      --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://etcd:2379
    volumes: [/data]
    restart: always
  client:
    command: /usr/bin/python3 -B /app/etcd.py etcd
    volumes: [./clients:/app:ro]

x-samestep:
  clients: [client]
