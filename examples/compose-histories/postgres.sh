set -e
# Debian keeps the programs of the server outside of PATH.
for directory in /usr/lib/postgresql/*/bin; do PATH=$directory:$PATH; done
export PGDATA=/data/postgres PGUSER=postgres
if [ "$1" = check ]; then
  exec pg_isready --host=localhost
elif [ ! -d $PGDATA ] && [ "$1" = primary ]; then
  initdb --username=postgres --auth=trust --locale=C --no-sync --wal-segsize=1
  printf 'host %s all all trust\n' all replication >>$PGDATA/pg_hba.conf
  # Without the templates, the standby copies a third of the files.
  postgres --single postgres <<END
create table profiles (name text primary key, version int)
update pg_database set datistemplate = false
drop database template0
drop database template1
END
elif [ ! -d $PGDATA ]; then
  pg_basebackup --host=primary --pgdata=$PGDATA --write-recovery-conf --create-slot --slot=standby \
    --checkpoint=fast --no-sync --no-manifest
fi
# A power cut can leave this file empty, and PostgreSQL then refuses to start.
rm -f $PGDATA/postmaster.pid
exec postgres -h '*' -k ''
