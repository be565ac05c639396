#!/usr/bin/env bash
# Expected: An SQLite commit is durable, also with `journal_mode = WAL`, unless `synchronous` was lowered.
#   better-sqlite3 reports the default of 2 (FULL) after opening.
# Actual: Because of a compile-time option, the first table access changes it to 1 (NORMAL), and commits are not synced.
#   With node:sqlite, the same code keeps 2 and syncs every commit.
# Versions: better-sqlite3 12.11.1 and Node 24.16.0.
# Impact: A power loss discards acknowledged commits, even if the application checked the setting.
# Workaround: Set `synchronous = FULL` on every connection.
# Needs: apt-get install strace, micromamba
set -euo pipefail
type strace micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund better-sqlite3@12.11.1
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.cjs <<'JS'
const name = process.argv[2]
const Database = name === 'node:sqlite' ? require(name).DatabaseSync : require(name)
const db = new Database(name.replace(':', '-'))
db.exec('PRAGMA journal_mode = WAL')
const synchronous = () => db.prepare('PRAGMA synchronous').get().synchronous
const opened = synchronous()
db.exec('CREATE TABLE orders (number INTEGER)')
// System calls are counted between these markers.
process.stderr.write('begin\n')
for (let number = 0; number < 10; number++) db.exec(`INSERT INTO orders VALUES (${number})`)
process.stderr.write('end\n')
console.log(`${name}: synchronous is ${opened} after opening, then ${synchronous()}`)
JS
# Prints the number of syncs for ten commits.
synced() {
  strace -f -qq -e trace=fsync,fdatasync,write -e signal=none -o calls "$@" >settings 2>/dev/null
  sed -n '/"begin/,/"end/p' calls | grep -c sync || true
}
theirs=$(synced node try.cjs better-sqlite3)
echo "$(cat settings); 10 commits sync $theirs times"
nodes=$(synced ./node/bin/node --no-warnings try.cjs node:sqlite)
echo "$(cat settings); 10 commits sync $nodes times"
[ "$theirs $nodes" = '0 10' ]
