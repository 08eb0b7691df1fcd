"""Books the queued deposits. One stays in the queue until it is booked, so none is lost."""

import time

from stores import redis, sql

while True:
    try:
        while (deposit := redis("LINDEX deposits 0")) is not None:
            sql(f"insert into bookings values ({deposit}) on conflict do nothing")
            redis(f"LREM deposits 1 {deposit}")
    except OSError as error:
        print(f"trying again: {error}", flush=True)
    time.sleep(0.5)
