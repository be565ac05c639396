#!/usr/bin/env bash
# Expected: Node's `upgrade` event provides everything received so far, so forwarding the headers and `head` forwards
#   the whole request.
# Actual: That holds up to Node 24. In Node 26 the body arrives through the request stream instead of `head`, as it does
#   without an upgrade.
# Versions: Node 24.16.0 and 26.10.0.
# Impact: This affects proxies, and servers that decline an upgrade by parsing the request again. Java's HttpClient
#   offers HTTP/2 on its first request, even a PUT, and the upstream server then waits for the body.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
cat >try.mjs <<'JS'
import { createServer, request } from 'node:http'
import { text } from 'node:stream/consumers'

const server = createServer().on('upgrade', async (offer, socket, head) => {
  console.log(`Node ${process.versions.node}: head "${head}", body of the request "${await text(offer)}"`)
  socket.end('HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n')
})
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
const headers = { Connection: 'Upgrade, HTTP2-Settings', Upgrade: 'h2c', 'HTTP2-Settings': '', 'Content-Length': 5 }
const put = request({ port: server.address().port, host: '127.0.0.1', method: 'PUT', path: '/a', headers })
put.on('response', () => server.close()).end('hello')
JS
for version in 24.16.0 26.10.0; do
  micromamba create --yes --quiet --prefix "./$version" --channel conda-forge "nodejs=$version" >install.log
  "./$version/bin/node" try.mjs
done | tee seen
[ "$(cat seen)" = 'Node 24.16.0: head "hello", body of the request ""
Node 26.10.0: head "", body of the request "hello"' ]
