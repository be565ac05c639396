#!/usr/bin/env bash
# Expected: uWebSockets.js sends the status that a handler sets, whether before or after the headers, or throws.
# Actual: The first header fixes the status at "200 OK". A later `writeStatus()` is silently ignored.
# Versions: uwebsockets 3.0.6 from npm, which repackages uWebSockets.js.
# Impact: Servers that first write a common header, such as CORS or a request id, report every error as a success to
#   clients, caches and health checks.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund uwebsockets@3.0.6
cat >try.mjs <<'JS'
import uws from 'uwebsockets'

const STATUS = '503 Service Unavailable'
const app = uws.App()
app.get('/status-first', (response) => response.writeStatus(STATUS).writeHeader('x-request', '1').end('sorry'))
app.get('/header-first', (response) => response.writeHeader('x-request', '1').writeStatus(STATUS).end('sorry'))
const socket = await new Promise((resolve) => app.listen('127.0.0.1', 0, resolve))
const url = `http://127.0.0.1:${uws.us_socket_local_port(socket)}`
const seen = {}
for (const path of ['/status-first', '/header-first']) seen[path] = (await fetch(url + path)).status
app.close()
console.log('uwebsockets 3.0.6, a handler that responds with 503:', seen)
process.exit(seen['/status-first'] === 503 && seen['/header-first'] === 200 ? 0 : 1)
JS
node try.mjs
