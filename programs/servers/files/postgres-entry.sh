#!/bin/sh
# Starts as root, prepares the data directory, and becomes PostgreSQL as its own user.
set -eu
export PATH="/usr/lib/postgresql/15/bin:$PATH" PGDATA=/var/lib/postgresql/data

if [ ! -e "$PGDATA" ]; then
  rm -rf "$PGDATA.new"
  mkdir -m 700 "$PGDATA.new"
  chown postgres:postgres "$PGDATA.new"
  runuser -u postgres -- initdb --no-locale --no-sync --wal-segsize=1 "$PGDATA.new"
  echo 'CREATE TABLE counter AS SELECT 0 AS count' | runuser -u postgres -- postgres --single -D "$PGDATA.new"
  sync
  mv "$PGDATA.new" "$PGDATA"
  sync /var/lib/postgresql
fi
rm -f "$PGDATA/postmaster.pid" /run/postgresql/.s.PGSQL.5432.lock
echo "the data belongs to $(stat -c %U "$PGDATA/PG_VERSION")"
exec setpriv --reuid postgres --regid postgres --init-groups postgres --shared_buffers=2MB
