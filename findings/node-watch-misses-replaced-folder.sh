#!/usr/bin/env bash
# Expected: `fs.watch(directory, { recursive: true })` reports changes below the directory until it is closed.
# Actual: On Linux, Node does not watch a subdirectory that replaces one of the same name, as when a release is moved
#   into place. Changes in it, and later replacements, produce no event or error.
# Versions: Node 24.16.0; 22 and 26 behave the same.
# Impact: Servers that reload files or configuration notice the first release, but no later one.
# Workaround: Watch the parent without `recursive`.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.mjs <<'JS'
import { mkdirSync, renameSync, rmSync, watch, writeFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'

mkdirSync('public')
let events = 0
const watcher = watch('public', { recursive: true }, () => events++)
await pause(200)

/** Counts the events that an action causes. */
async function eventsOf(change) {
  events = 0
  change()
  await pause(500)
  return events
}

function release() {
  mkdirSync('new')
  writeFileSync('new/page', 'hello')
  rmSync('public/site', { recursive: true, force: true })
  renameSync('new', 'public/site')
}

const seen = []
for (let number = 1; number <= 3; number++) {
  const released = await eventsOf(release)
  const edited = await eventsOf(() => writeFileSync('public/site/page', 'changed'))
  seen.push({ number, released, edited })
}
watcher.close()
console.log(`Node ${process.version}, events for each release, and for a change of a file after it:`, seen)
const [first, second, third] = seen
process.exitCode = first.released && first.edited && !second.edited && !third.released && !third.edited ? 0 : 1
JS
./node/bin/node try.mjs
