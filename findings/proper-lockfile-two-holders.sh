#!/usr/bin/env bash
# Expected: proper-lockfile grants a lock to one process. If the holder crashes, one other process acquires it after 10
#   s.
# Actual: Two processes can acquire it. Both find the stale lock; one replaces it, and the other then replaces the new
#   lock. With up to 10 ms per file system call, as on a network drive, this happens in a few percent of attempts. On a
#   local disk it is rare.
# Versions: proper-lockfile 4.1.2.
# Impact: Workers that restart together after a power loss can both migrate a database or send the same emails.
# Workaround: Assign such work to a single process.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
# Two copies of the package stand in for two processes.
npm install --silent --no-audit --no-fund one@npm:proper-lockfile@4.1.2 other@npm:proper-lockfile@4.1.2
cat >try.cjs <<'JS'
const fs = require('node:fs')
const { setTimeout: pause } = require('node:timers/promises')
const processes = [require('one'), require('other')]

const TIMES = 300

/** This file system delays its results. */
const slow = { ...fs }
for (const name of ['mkdir', 'rmdir', 'stat', 'utimes', 'realpath']) {
  slow[name] = (...words) => setTimeout(() => fs[name](...words), Math.random() * 10)
}

/** Counts the contenders that hold the lock at the same time. */
async function holders(crashed) {
  if (crashed) {
    fs.mkdirSync('job.lock')
    fs.utimesSync('job.lock', 1, 1)
  }
  const calls = await Promise.allSettled(processes.map((one) => one.lock('job', { fs: slow })))
  const held = calls.filter((call) => call.status === 'fulfilled')
  await Promise.allSettled(held.map((call) => call.value()))
  // A call that is not awaited may still be in flight.
  await pause(20)
  fs.rmSync('job.lock', { recursive: true, force: true })
  return held.length
}

async function main() {
  fs.writeFileSync('job', '')
  const both = { 'a free lock': 0, 'a lock of the dead': 0 }
  for (let i = 0; i < TIMES; i++) {
    if ((await holders(false)) > 1) both['a free lock']++
    if ((await holders(true)) > 1) both['a lock of the dead']++
  }
  console.log(`proper-lockfile 4.1.2, two ask at once, ${TIMES} times. Both got`, both)
  process.exitCode = both['a free lock'] === 0 && both['a lock of the dead'] > 0 ? 0 : 1
}
main()
JS
node try.cjs
