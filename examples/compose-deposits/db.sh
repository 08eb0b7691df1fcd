# Debian keeps the programs of the server outside of PATH.
for directory in /usr/lib/postgresql/*/bin; do PATH=$directory:$PATH; done
export PGDATA=/data/postgres
if [ ! -d $PGDATA ]; then
  initdb --username=postgres --auth=trust --locale=C --no-sync
  echo 'host all all all trust' >>$PGDATA/pg_hba.conf
fi
# A power cut can leave this file empty, and PostgreSQL then refuses to start.
rm -f $PGDATA/postmaster.pid
exec postgres -h '*' -k ''
