# Runs pg_dump with these arguments on the archive's copy, which it unpacks and starts in this container.
set -eu
PGDATA=$(mktemp -d)
export PGDATA

exec 9</data
flock --shared 9
if [ ! -e /data/latest ]; then
  echo 'the archive has no copy: restore its volume from a backup first' >&2
  exit 1
fi
tar -xzf /data/latest/base.tar.gz -C "$PGDATA"
tar -xzf /data/latest/pg_wal.tar.gz -C "$PGDATA/pg_wal"
exec 9<&-

# This copy must not act in the live database's place, nor take its memory.
cat >>"$PGDATA/postgresql.auto.conf" <<END
listen_addresses = ''
archive_mode = off
max_worker_processes = 0
shared_buffers = 32MB
fsync = off
log_min_messages = fatal
END
pg_ctl start --silent --timeout 43200 -o "--hba_file=$PGDATA/pg_hba.conf --ident_file=$PGDATA/pg_ident.conf" >&2
pg_dump "$@"
