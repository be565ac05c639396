#!/usr/bin/env bash
# Expected: express-session saves the session before the response ends, and a failed save results in status 500.
# Actual: The headers have already been sent. The browser receives status 200, a cookie and the whole page, but the
#   session is not stored.
# Versions: express-session 1.19.0, express 5.1.0, connect-redis 11.0.0, redis 6.4.0 and redis-server 7.0.15.
# Impact: After an apparently successful login, the next page asks for the password again.
# Workaround: Call `request.session.save(callback)` before responding.
set -euo pipefail
type redis-server redis-cli >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund express@5.1.0 express-session@1.19.0 connect-redis@11.0.0 redis@6.4.0
redis-server --port 26505 --save '' >server.log &
until redis-cli -p 26505 ping >/dev/null 2>&1; do sleep 0.1; done
cat >try.mjs <<'JS'
import { once } from 'node:events'
import { RedisStore } from 'connect-redis'
import express from 'express'
import session from 'express-session'
import { createClient } from 'redis'

const client = createClient({ url: 'redis://127.0.0.1:26505' })
await client.connect()
const app = express()
const errors = []
app.use(session({ store: new RedisStore({ client }), secret: 'x', resave: false, saveUninitialized: false }))
app.get('/', (request, response) => {
  request.session.user = 'ann'
  response.send('welcome, ann')
})
app.get('/careful', (request, response, next) => {
  request.session.user = 'ann'
  request.session.save((error) => (error ? next(error) : response.send('welcome, ann')))
})
app.use((error, _request, response, next) => {
  errors.push(error.message)
  return response.headersSent ? undefined : response.status(500).send('sorry')
})
const server = app.listen(0, '127.0.0.1')
await once(server, 'listening')

// The server rejects writes, as it does when it is out of memory or has lost its replicas.
await client.configSet('min-replicas-to-write', '1')
const seen = {}
for (const path of ['/', '/careful']) {
  const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`)
  const hasCookie = response.headers.has('set-cookie')
  seen[path] = { status: response.status, text: await response.text(), hasCookie }
}
const keys = await client.dbSize()
console.log(seen, { keys, errors })
process.exit(seen['/'].status === 200 && seen['/'].hasCookie && seen['/careful'].status === 500 && keys === 0 ? 0 : 1)
JS
node try.mjs
