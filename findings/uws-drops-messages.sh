#!/usr/bin/env bash
# Expected: Messages passed to a WebSocket's `send()` arrive in order unless the connection closes, as with the ws
#   package.
# Actual: Once 64 KiB are buffered for a slow client, uWebSockets.js drops the message and returns 2. The connection
#   stays open and later messages arrive, which leaves a gap.
# Versions: uwebsockets 3.0.6 from npm, which repackages uWebSockets.js, and ws 8.23.4.
# Impact: Clients that receive incremental updates diverge permanently after brief congestion.
# Workaround: Set `closeOnBackpressureLimit`, or check the result of `send()`.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund uwebsockets@3.0.6 ws@8.23.4
cat >try.mjs <<'JS'
import { once } from 'node:events'
import { setTimeout as pause } from 'node:timers/promises'
import uws from 'uwebsockets'
import WebSocket, { WebSocketServer } from 'ws'

const MESSAGES = 200

/** Sends messages to a paused client, and one more after it resumes; returns the numbers of those that arrive. */
async function received(port, connection) {
  const client = new WebSocket(`ws://127.0.0.1:${port}`)
  const numbers = []
  client.on('message', (message) => numbers.push(message.readUInt32LE()))
  const send = await connection
  await once(client, 'open')
  client.pause()
  const message = (i) => Buffer.alloc(100_000).fill(Uint8Array.of(i, 0, 0, 0))
  for (let i = 0; i < MESSAGES; i++) send(message(i))
  await pause(100)
  client.resume()
  await pause(1000)
  send(message(MESSAGES))
  while (numbers.at(-1) !== MESSAGES) await pause(10)
  return numbers.length
}

const server = new WebSocketServer({ host: '127.0.0.1', port: 0 })
await once(server, 'listening')
const fromWs = await received(
  server.address().port,
  once(server, 'connection').then(([socket]) => (message) => socket.send(message)),
)
const app = uws.App()
const opened = new Promise((open) => app.ws('/*', { open: (socket) => open((message) => socket.send(message, true)) }))
const socket = await new Promise((resolve) => app.listen('127.0.0.1', 0, resolve))
const fromUws = await received(uws.us_socket_local_port(socket), opened)
console.log(`of ${MESSAGES + 1} messages arrived: ws 8.23.4 ${fromWs}, uwebsockets 3.0.6 ${fromUws}, the last one too`)
process.exit(fromWs === MESSAGES + 1 && fromUws < MESSAGES ? 0 : 1)
JS
timeout 30 node try.mjs
