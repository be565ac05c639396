#!/usr/bin/env bash
# Expected: `'users'` and `['users']` are distinct lmdb keys, because the manual says that keys keep their types.
# Actual: They are the same key: an array is encoded as its elements with separators between them. The second put
#   overwrites the first, and a range returns a string, so `const [table] = key` yields its first letter.
# Versions: lmdb 3.5.9.
# Impact: Path keys of length one collide with string or number keys.
# Workaround: Start each array with a reserved element, or use one database per kind of key.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund lmdb@3.5.9
cat >try.mjs <<'JS'
import { open } from 'lmdb'

const db = open({ path: './data' })
await db.put('users', 'a setting of this name')
await db.put(['users'], 'the root of the path')
await db.put(['users', 'ann'], 'a leaf')
const [string, array, keys] = [db.get('users'), db.get(['users']), [...db.getKeys()]]
await db.close()
console.log('lmdb 3.5.9: under a string', string, '- under an array of one', array, '- keys', keys)
process.exitCode = string === array && keys.length === 2 && keys[0] === 'users' ? 0 : 1
JS
node try.mjs
