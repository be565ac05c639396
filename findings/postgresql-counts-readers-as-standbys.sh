#!/usr/bin/env bash
# Expected: With `synchronous_standby_names = 'ANY 1 (*)'`, PostgreSQL acknowledges a commit once a second server has
#   it.
# Actual: Any replication client counts, even one that subscribes to a single table. It confirms WAL positions whose
#   data it never received, so the commit is acknowledged while only one server has the row.
# Versions: PostgreSQL 15 (Debian 12).
# Impact: With logical replication or a tool such as Debezium, writes continue while the standbys are down, and a
#   failover loses them.
# Workaround: List the standbys by name instead of `*`.
# Needs: apt-get install postgresql
set -euo pipefail
PATH=$PATH:/usr/lib/postgresql/15/bin
type postgres pg_recvlogical >/dev/null
cd "$(mktemp -d)"
# SIGQUIT stops the server immediately, even while a client is blocked.
trap 'kill -QUIT "$server" 2>/dev/null || true; kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
server=
# The server refuses to run as root.
user=()
[ "$(id -u)" != 0 ] ||
  { chown nobody . && user=(setpriv --reuid nobody --regid nogroup --clear-groups); } # terms-ignore: a Unix account
"${user[@]}" initdb --username ann --auth trust data >/dev/null
"${user[@]}" postgres -D data -k "$PWD" -c listen_addresses= -c wal_level=logical >server.log 2>&1 &
server=$!
export PGHOST=$PWD PGUSER=ann PGDATABASE=postgres
sql() { psql --quiet --no-align --tuples-only --command "$1"; }
until sql 'select 1' >/dev/null 2>&1; do sleep 0.1; done
sql 'create table orders (number int); create table news (text text); create publication news for table news'
sql "select from pg_create_logical_replication_slot('reader', 'pgoutput')"
sql "alter system set synchronous_standby_names = 'ANY 1 (*)'"
sql 'select from pg_reload_conf()'
sleep 0.5

{ sql 'insert into orders values (4711)' && touch acknowledged; } 2>writer.log &
sleep 2
alone=$([ -e acknowledged ] && echo acknowledged || echo waits)
pg_recvlogical --dbname postgres --slot reader --start --option proto_version=1 --option publication_names=news \
  --file changes --status-interval 1 --fsync-interval 1 --no-loop 2>reader.log &
for _ in {1..100}; do [ -e acknowledged ] || sleep 0.1; done
reader=$([ -e acknowledged ] && echo acknowledged || echo waits)
postgres --version
echo "no standby: a new order $alone; once a client reads the news: $reader"
echo "the reader has got $(wc -c <changes) bytes of changes"
[ "$alone $reader" = 'waits acknowledged' ] && [ ! -s changes ]
