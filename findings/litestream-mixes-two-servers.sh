#!/usr/bin/env bash
# Expected: If two servers replicate to one Litestream destination, one of them fails, or the last writer wins.
# Actual: Both continue without a warning, and the backup mixes their pages. Depending on timing, `litestream restore`
#   either fails or restores a corrupt database.
# Versions: Litestream 0.5.10.
# Impact: A failover, an overlapping deployment or a test copy can corrupt the backup, which goes unnoticed until it is
#   needed.
# Workaround: Give each server its own destination, and test restores regularly.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./programs --channel conda-forge litestream=0.5.10 sqlite=3.53.4 >install.log
PATH=$PWD/programs/bin:$PATH
backup=file://$PWD/backup
replicate() { litestream replicate "$1" "$backup" >>"$1.log" 2>&1 & }
# Each of a hundred orders records the server that accepted it.
take() {
  sqlite3 "$1" "INSERT INTO orders SELECT hex(randomblob(8)), '$1' FROM generate_series(1, 100)"
  sleep 0.6
}
# Prints the integrity status and the contents of a database.
look() { sqlite3 "$1" 'PRAGMA integrity_check(1); SELECT place, count(*) FROM orders GROUP BY place' | xargs; }

sqlite3 old 'PRAGMA journal_mode = WAL; CREATE TABLE orders (id PRIMARY KEY, place)' >/dev/null
take old
replicate old
sleep 2
litestream restore -o new "$backup" 2>restore.log
sqlite3 new 'PRAGMA journal_mode = WAL' >/dev/null
replicate new
sleep 2
for _ in {1..4}; do take old; take new; done
sleep 2
litestream restore -o restored "$backup" 2>restore.log && restored=$(look restored) || restored='it fails'
warnings=$(cat old.log new.log | grep -c 'level=\(WARN\|ERROR\)' || true)
echo "Litestream $(litestream version): the old server has: $(look old); the new one: $(look new)"
echo "the backup, restored: $restored; warnings: $warnings"
[ "$(look old) $(look new)" = 'ok old|500 ok new|400 old|100' ] && [ "$warnings" = 0 ] && [[ $restored != ok* ]]
