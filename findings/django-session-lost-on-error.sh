#!/usr/bin/env bash
# Expected: While Django's session cache is unreachable, requests fail with status 500, and sessions work again
#   afterwards.
# Actual: Django treats any cache error as a missing session, and sets a cookie for a new, empty one. One request during
#   a failover logs the user out, although the session is still in Redis.
# Versions: Django 3.2.25, django-redis 5.2.0 and redis-server 7.0.15 (Debian 12).
# Impact: Sites with sessions in Redis log users out at every restart or failover.
# Workaround: Set redis-py's `retry` and `retry_on_error` in CONNECTION_POOL_KWARGS.
# Needs: apt-get install redis-server python3-django-redis
set -euo pipefail
type redis-server >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
cat >try.py <<'PY'
import subprocess

import django
import redis
from django.conf import settings

LOCATION = 'redis://127.0.0.1:26503/0'
settings.configure(
    CACHES={'default': {'BACKEND': 'django_redis.cache.RedisCache', 'LOCATION': LOCATION}},
    SESSION_ENGINE='django.contrib.sessions.backends.cache',
)
from django.contrib.sessions.backends.cache import SessionStore  # noqa: E402

server = redis.Redis(port=26503)


def start():
    subprocess.Popen(['redis-server', '--port', '26503', '--appendonly', 'yes'], stdout=subprocess.DEVNULL)
    while True:
        try:
            return server.ping()
        except redis.RedisError:
            pass


start()
session = SessionStore()
session['user'] = 'ann'
session.save()

server.shutdown()
request = SessionStore(session.session_key)
seen = request.get('user')
# The server is back before the request ends.
start()
request['page'] = 1
request.save()
later = SessionStore(session.session_key).get('user')
print(f'Django {django.get_version()}: while the server restarts the user is {seen}, no error;', end=' ')
print(f'the session has a new key: {request.session_key != session.session_key}; under the old one is {later}')
server.shutdown()
raise SystemExit(0 if seen is None and request.session_key != session.session_key and later == 'ann' else 1)
PY
/usr/bin/python3 try.py
