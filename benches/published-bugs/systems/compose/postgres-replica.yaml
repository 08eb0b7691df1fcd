# PostgreSQL with an asynchronous replica. An outage under a lasting fault that fails this file is a false alarm.
# A few kills of child processes find the bug that found-bugs/postgres-recovery reproduces.
x-db: &db
  user: "1000"
  stop_signal: SIGINT
  volumes: [/data]
  restart: always
x-client: &client
  command: /usr/bin/python3 -B /app/postgres.py db1 db2
  volumes: [./clients:/app:ro]

services:
  db1:
    <<: *db
    command:
      - sh
      - -c
      - |
        test -e /data/db || {
          initdb --no-sync --auth trust --username postgres --wal-segsize 1 /data/db
          printf 'host %s all all trust\n' all replication >>/data/db/pg_hba.conf
        }
        rm -f /data/db/postmaster.pid
        exec postgres -D /data/db -k '' -h 0.0.0.0 -c shared_buffers=2MB -c wal_keep_size=64MB
  db2:
    <<: *db
    command:
      - sh
      - -c
      - |
        until test -e /data/db || pg_basebackup -h db1 -U postgres -D /data/db --checkpoint fast --no-sync --write-recovery-conf; do sleep 1; done
        rm -f /data/db/postmaster.pid
        exec postgres -D /data/db -k '' -h 0.0.0.0 -c shared_buffers=2MB
  create:
    <<: *client
    environment: [CREATES=1]
  client:
    <<: *client
    environment: [READS_REPLICA=1]
    depends_on: {create: {condition: service_completed_successfully}}

x-samestep:
  clients: [client]
  duration: 12s
  checker: {type: set, allow_stale_reads: true}
  share: ["${SERVERS:?}/postgres-18"]
