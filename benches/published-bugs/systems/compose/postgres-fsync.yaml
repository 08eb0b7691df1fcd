# PostgreSQL before 10.7 repeats a checkpoint whose fsync has failed, and trusts the second fsync. RELEASE=postgres-18 has
# the fix.
x-client: &client
  command: /usr/bin/python3 -B /app/postgres.py db
  volumes: [./clients:/app:ro]

services:
  db:
    user: "1000"
    command:
      - sh
      - -c
      - |
        test -e /data/db || { initdb --no-sync --auth trust --username postgres /data/db; echo host all all all trust >>/data/db/pg_hba.conf; }
        rm -f /data/db/postmaster.pid
        exec postgres -D /data/db -k '' -h 0.0.0.0 -c shared_buffers=16MB
    stop_signal: SIGINT
    volumes: [/data]
    restart: always
  create:
    <<: *client
    environment: [CREATES=1]
  client:
    <<: *client
    environment: [EACH_HOST=1]
    depends_on: {create: {condition: service_completed_successfully}}

x-samestep:
  clients: [client]
  faults: {with: [failed_fsync]}
  share: ["${SERVERS:?}/${RELEASE:-postgres-10.6}"]
