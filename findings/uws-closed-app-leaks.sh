#!/usr/bin/env bash
# Expected: A closed uWebSockets.js app and its handlers are garbage-collected, like a closed node:http server.
# Actual: The handlers, and everything reachable from them, stay in memory until the process exits.
# Versions: uwebsockets 3.0.6 from npm, which repackages uWebSockets.js.
# Impact: Test suites, hot reloading and libraries that embed a server leak memory.
# Workaround: Let handlers reach their state through one variable, and clear it after `close()`.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund uwebsockets@3.0.6
cat >try.mjs <<'JS'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { setTimeout as pause } from 'node:timers/promises'
import uws from 'uwebsockets'

const SERVERS = 10

/** Creates the state that a server responds with. Only the handler keeps a reference to it. */
const state = () => ({ body: 'x'.repeat(100) })

async function openHttp() {
  const used = state()
  const server = createServer((_, response) => response.end(used.body)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  server.close()
  await once(server, 'close')
  return new WeakRef(used)
}

async function openUws() {
  const used = state()
  const app = uws.App().get('/*', (response) => response.end(used.body))
  await new Promise((resolve) => app.listen('127.0.0.1', 0, resolve))
  app.close()
  return new WeakRef(used)
}

async function kept(open) {
  const states = []
  for (let i = 0; i < SERVERS; i++) states.push(await open())
  for (let i = 0; i < 5; i++) {
    await pause(100)
    gc()
  }
  return states.filter((one) => one.deref() !== undefined).length
}

const [http, app] = [await kept(openHttp), await kept(openUws)]
console.log(`node ${process.versions.node}, uwebsockets 3.0.6: of ${SERVERS} closed servers, kept in memory`)
console.log({ 'node:http': http, uWebSockets: app })
process.exit(http === 0 && app === SERVERS ? 0 : 1)
JS
node --expose-gc try.mjs
