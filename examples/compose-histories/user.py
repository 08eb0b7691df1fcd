"""Saves new versions of a profile, and loads it after each confirmed one."""

import itertools
import os
import time

from history import call
from recovery import retry
from stores import sql

FIXED = os.environ.get("FIXED") == "1"
SELECT = "select max(version) from profiles where name = 'ada'"


def save(version):
    """Returns a position in the primary's log that follows the commit."""
    upsert = f"""insert into profiles values ('ada', {version})
        on conflict (name) do update set version = {version} where profiles.version < {version}"""
    return sql("primary", f"begin; {upsert}; commit; select pg_current_wal_lsn()")[0]


def load(position):
    if FIXED:
        has_replayed, version = sql("standby", f"select pg_last_wal_replay_lsn() >= '{position}'; {SELECT}")
        return version if has_replayed == "t" else sql("primary", SELECT)[0]
    return sql("standby", SELECT)[0]


def edit():
    version = next(versions)
    with call("write", ["ada", version]):
        position = save(version)
    time.sleep(0.3)  # Without faults, the standby catches up in this time.
    with call("read", ["ada", None]) as read:
        loaded = load(position)
        read["value"] = ["ada", loaded and int(loaded)]


end = time.monotonic() + int(os.environ.get("SAMESTEP_FAULT_SECONDS", "10"))
versions = itertools.count(1)
while time.monotonic() < end:
    try:
        edit()
    except OSError as error:
        print(f"trying again: {error}", flush=True)
    time.sleep(0.3)

# Without this edit, a database that saves nothing after a crash would pass.
retry(edit)
