# The holder of a lease writes its report. With FIXED=1, Redis refuses a write whose token is outdated.
# No service has an image, so they run the redis-server and python3 of this machine.
include: [redis.yaml]
services:
  reporter:
    command: python3 /app/reporter.py
    environment: [FIXED]
    volumes: [.:/app:ro]
    scale: 2

x-samestep:
  duration: 20s
  # Of the faults that stop a server, only pauses remain.
  faults: {without: [crash, restart, partition]}
  checker: leases
