#!/usr/bin/env bash
# Expected: curl sends a POST once unless `--retry` is given.
# Actual: If a reused connection closes without a response, curl silently resends the POST on a new one. Only on a fresh
#   connection does it report the empty reply (error 52).
# Versions: curl 7.88.1 (Debian 12) and Node 20.20.2.
# Impact: A payment or increment sent through libcurl, as PHP and git use it, can be applied twice when the server
#   restarts.
# Workaround: Send an idempotency key.
# Needs: apt-get install curl
set -euo pipefail
type curl >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
cat >try.mjs <<'JS'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'

let payments = []

/** Accepts payments, and closes the connection before responding to the first one. */
const server = createServer(async (request, response) => {
  if (request.method === 'GET') return response.end('welcome ')
  payments.push(await text(request))
  return payments.length === 1 ? request.socket.destroy() : response.end('thank you')
})
server.listen(0, '127.0.0.1')
await once(server, 'listening')
const url = `http://127.0.0.1:${server.address().port}`

function curl(...words) {
  payments = []
  return new Promise((resolve) => {
    execFile('curl', words, (error, output) => resolve({ exitCode: error?.code ?? 0, output, payments }))
  })
}

const pay = ['--silent', '--data', 'amount=5', url]
const fresh = await curl(...pay)
const reused = await curl('--silent', url, '--next', ...pay)
console.log('one payment:', fresh, 'after another request:', reused)
server.close()
process.exitCode = fresh.exitCode === 52 && reused.exitCode === 0 && reused.payments.length === 2 ? 0 : 1
JS
curl --version | head -1
node try.mjs
