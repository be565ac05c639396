#!/usr/bin/env bash
# Expected: With `on-marked-down shutdown-sessions`, HAProxy closes the connections to a server that fails its health
#   checks. A seamless reload of the same file does not change that.
# Actual: Connections from before a reload stay with the old process, which stops its health checks. They stay open
#   when the new process marks their server down.
# Versions: HAProxy 2.6.12 (Debian 12) and Node 20.20.2.
# Impact: After any reload, long-lived clients of a database no longer fail over from a frozen server.
# Workaround: Restart HAProxy instead, or end the old process with `hard-stop-after`. Both close those connections.
# Needs: apt-get install haproxy
set -euo pipefail
PATH=$PATH:/usr/sbin
haproxy -v | sed -n 1p
node --version
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
cat >haproxy.cfg <<'CONF'
listen store
  bind 127.0.0.1:26531
  timeout connect 1s
  timeout client 1h
  timeout server 1h
  option httpchk GET /
  server a 127.0.0.1:26532 check inter 500ms fall 2 rise 1 on-marked-down shutdown-sessions
CONF
cat >reload.mjs <<'JS'
import { createServer } from 'node:http'
import { connect } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'

let status = 200
createServer((_, response) => response.writeHead(status).end()).listen(26532, '127.0.0.1')
async function open() {
  await pause(3000)
  const socket = connect(26531, '127.0.0.1').on('error', () => {})
  await pause(500)
  if (socket.closed) throw new Error('failed to connect')
  return socket.resume()
}
const before = await open()
process.kill(Number(process.argv[2]), 'SIGUSR2')
const after = await open()
status = 503
await pause(10_000)
console.log(`10 s after the failure, the connection from before the reload is ${before.readyState},`)
console.log(`and the one from after it is ${after.readyState}`)
process.exit(!before.closed && after.closed ? 0 : 1)
JS
haproxy -W -db -f haproxy.cfg 2>haproxy.log &
node reload.mjs $!
