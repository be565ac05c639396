#!/usr/bin/env bash
# Expected: If a PUT with `If-None-Match: *` to acquire a lock returns 412, another client holds the lock.
# Actual: If an upstream server applies the PUT but its response is lost or late, nginx retries at the next one, which
#   returns 412. nginx does not retry POST, but treats PUT and DELETE as idempotent.
# Versions: nginx 1.22.1 (Debian 12) and Node 20.20.2.
# Impact: During a server restart, a client can hold a lock without knowing it, so work stops until the lock expires.
# Workaround: Set `proxy_next_upstream off`, or read the lock's holder after a 412.
# Needs: apt-get install nginx-light
set -euo pipefail
PATH=$PATH:/usr/sbin
type nginx curl >/dev/null
cd "$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$PWD"' EXIT
cat >servers.mjs <<'JS'
import { createServer } from 'node:http'

/** Two servers share one store. The first response to a PUT is lost. */
let holder = null
let isLost = false
function serve(request, response) {
  console.log(request.method)
  if (request.method === 'GET') return response.end(holder)
  if (holder !== null) return response.writeHead(412).end()
  holder = request.headers['x-client']
  if (isLost) return response.writeHead(201).end()
  isLost = true
  return request.socket.destroy()
}
for (const port of [26520, 26521]) createServer(serve).listen(port, '127.0.0.1')
JS
cat >nginx.conf <<'CONF'
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path body;
  proxy_temp_path proxy;
  fastcgi_temp_path fastcgi;
  uwsgi_temp_path uwsgi;
  scgi_temp_path scgi;
  upstream store { server 127.0.0.1:26520; server 127.0.0.1:26521; }
  server {
    listen 127.0.0.1:26519;
    location / { proxy_pass http://store; }
  }
}
CONF
node servers.mjs >requests &
nginx -p "$PWD" -c nginx.conf -e error.log &
lock=http://127.0.0.1:26519/lock
until curl --silent --fail $lock >/dev/null 2>&1; do sleep 0.1; done
: >requests
status=$(curl --silent --output reply --write-out '%{http_code}' -X PUT -H 'If-None-Match: *' -H 'X-Client: ann' $lock)
puts=$(grep --text --count PUT requests)
holder=$(curl --silent $lock)
echo "$(nginx -v 2>&1): ann sends one PUT, the servers get $puts; the status is $status, and $holder has the lock"
[ "$status $puts $holder" = '412 2 ann' ]
