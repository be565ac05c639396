#!/usr/bin/env bash
# Expected: If one Yjs update is lost, only its change is missing, because the manual says that updates commute.
# Actual: All later updates from that client, anywhere in the document, are buffered until the lost one arrives. There
#   is no error or event.
# Versions: yjs 13.6.33.
# Impact: Over a lossy transport such as Redis pub/sub, a participant appears to stop typing until the page is reloaded.
# Workaround: Exchange state vectors periodically.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund yjs@13.6.33
cat >try.mjs <<'JS'
import * as Y from 'yjs'

const [here, there] = [new Y.Doc(), new Y.Doc()]
let isLost = false
here.on('update', (update) => {
  if (!isLost) Y.applyUpdate(there, update)
})
let events = 0
there.on('update', () => events++)

here.getMap('page').set('title', 'Plan')
isLost = true
here.getMap('page').set('colour', 'red')
isLost = false
here.getMap('chat').set('first', 'hello?')
here.getMap('chat').set('second', 'anybody?')
const shown = JSON.stringify([there.getMap('page'), there.getMap('chat')])
const seenEvents = events

// The workaround is to exchange state vectors and send the missing updates.
Y.applyUpdate(there, Y.encodeStateAsUpdate(here, Y.encodeStateVector(there)))
const cured = JSON.stringify([there.getMap('page'), there.getMap('chat')])
console.log(`yjs 13.6.33, the second of four updates is lost. The other side shows ${shown}, after ${seenEvents} event`)
console.log(`after an exchange of state vectors: ${cured}`)
const isHidden = shown === '[{"title":"Plan"},{}]' && seenEvents === 1
process.exitCode = isHidden && cured.includes('anybody') && cured.includes('red') ? 0 : 1
JS
node try.mjs
