#!/bin/sh
# Behaves like the entry point of the official image: it switches user, and initializes the data on the first start.
# Without POSTGRES_PASSWORD it trusts everyone. With PRIMARY it makes a replica of that host.
set -e
if [ "$(id -u)" = 0 ]; then
    chown postgres /var/lib/postgresql/data /var/run/postgresql /tmp
    exec gosu postgres "$0" "$@"
fi
[ ! -s "$PGDATA/PG_VERSION" ] || exec "$@"
if [ "$PRIMARY" ]; then
    pg_basebackup -h "$PRIMARY" -D "$PGDATA" -R -c fast
    exec "$@"
fi

user=${POSTGRES_USER:-postgres}
database=${POSTGRES_DB:-$user}
method=${POSTGRES_PASSWORD:+scram-sha-256}
echo "${POSTGRES_PASSWORD:-unused}" >/tmp/password
initdb --username "$user" --pwfile /tmp/password -A trust --locale C --encoding UTF8
printf "host %s all all ${method:-trust}\n" all replication >>"$PGDATA/pg_hba.conf"
echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
if [ "$database" != postgres ]; then
    pg_ctl --wait --options "-c listen_addresses=''" start
    psql -U "$user" -d postgres -c "CREATE DATABASE $database"
    pg_ctl --wait --mode fast stop
fi
exec "$@"
