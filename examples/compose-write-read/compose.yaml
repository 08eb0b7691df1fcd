# To test another service, replace `db` and the two commands. No service has an image, so they run the programs of this machine.
services:
  db:
    # Redis does not start if a power cut has torn the end of its log, so repair that first.
    command: >-
      sh -c 'echo y | redis-check-aof --fix appendonlydir/*.manifest;
      exec redis-server --protected-mode no --appendonly yes --appendfsync ${FSYNC:-everysec}'
    working_dir: /data
    volumes: [/data]
    healthcheck:
      test: redis-cli ping | grep -q PONG
      interval: 1s
  client:
    command:
      - bash
      - /client.sh
      - redis-cli -e -h db set $$KEY $$VALUE
      - redis-cli -e -h db get $$KEY
    volumes: [./client.sh:/client.sh:ro]

x-samestep:
  clients: [client]
  duration: 10s
