#!/usr/bin/env bash
# Expected: A 7 passed from JavaScript to SQLite is an integer, so `'user:' || ?` yields "user:7".
# Actual: It yields "user:7.0", because the drivers bind every number as a float. INTEGER columns convert it back, but
#   concatenation, JSON and untyped columns do not, and `? / 2` is 3.5.
# Versions: node:sqlite of Node 24.16.0 and better-sqlite3 12.11.1; libsql does the same.
# Impact: Keys and JSON built in SQL differ from those built elsewhere.
# Workaround: Pass a BigInt, or write `CAST(? AS INT)`.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund better-sqlite3@12.11.1
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.cjs <<'JS'
const name = process.argv[2]
const Database = name === 'node:sqlite' ? require(name).DatabaseSync : require(name)
const query = new Database(':memory:').prepare("SELECT 'user:' || ? AS key, json_array(?) AS json, ? / 2 AS half")
const [number, bigint] = [query.get(7, 7, 7), query.get(7n, 7n, 7n)].map((row) => Object.values(row).join(' '))
console.log(`${name}: 7 gives ${number}, 7n gives ${bigint}`)
process.exitCode = number === 'user:7.0 [7.0] 3.5' && bigint === 'user:7 [7] 3' ? 0 : 1
JS
node try.cjs better-sqlite3
./node/bin/node --no-warnings try.cjs node:sqlite
