# uvicorn#517: a worker process that dies is not replaced. RELEASE=uvicorn-0.30.6 has the fix.
services:
  web:
    command: /usr/bin/python3 -B -m uvicorn census:app --host 0.0.0.0 --workers 2 --lifespan off --log-level warning
    environment: ["PYTHONPATH=/app:${SERVERS:?}/${RELEASE:-uvicorn-0.29.0}"]
    volumes: [./apps:/app:ro]
    restart: always
  client:
    command: /usr/bin/python3 -B /app/web.py web
    volumes: [./clients:/app:ro]

x-samestep:
  clients: [client]
  share: ["${SERVERS}"]
