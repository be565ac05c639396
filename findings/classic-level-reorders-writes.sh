#!/usr/bin/env bash
# Expected: One process's writes to a Level database take effect in call order, even if they are not awaited.
# Actual: classic-level hands each write to the next free thread. After ten concurrent puts to one key, an earlier value
#   wins in about one run in ten. A key that was put and then deleted can still exist.
# Versions: classic-level 3.0.0.
# Impact: Applications that save each state change without awaiting it occasionally persist a stale state.
# Workaround: Use `batch`, or await each write.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund classic-level@3.0.0
cat >try.cjs <<'JS'
const { ClassicLevel } = require('classic-level')

const TIMES = 5000
const values = Array.from({ length: 10 }, (_, i) => `${i}`)

async function main() {
  const db = new ClassicLevel('db')
  /** Counts the runs in which the last write does not win. */
  const wrong = async (write) => {
    let count = 0
    for (let i = 0; i < TIMES; i++) {
      await write()
      if ((await db.get('state')) !== values.at(-1)) count++
    }
    return count
  }
  const puts = await wrong(() => Promise.all(values.map((value) => db.put('state', value))))
  const batch = await wrong(() => db.batch(values.map((value) => ({ type: 'put', key: 'state', value }))))
  await db.close()
  console.log(`classic-level 3.0.0, ${TIMES} times ten writes of one key: another than the last one stayed`)
  console.log({ puts, batch })
  process.exitCode = puts > 0 && batch === 0 ? 0 : 1
}
main()
JS
node try.cjs
