# A user saves a profile on the primary, and loads it from the standby. With FIXED=1, a standby that lags is not asked.
# No service has an image, so they run the PostgreSQL and python3 of this machine.
services:
  primary: &postgres
    command: sh /app/postgres.sh primary
    user: "1000"
    volumes: [.:/app:ro, /data]
    healthcheck:
      test: sh /app/postgres.sh check
      interval: 10s
      start_period: 1m
      start_interval: 1s
  standby:
    <<: *postgres
    command: sh /app/postgres.sh standby
    depends_on:
      primary: {condition: service_healthy}
  user:
    command: python3 /app/user.py
    environment: [FIXED]
    volumes: [.:/app:ro]

x-samestep:
  clients: [user]
  duration: 10s
  checker: sessions
