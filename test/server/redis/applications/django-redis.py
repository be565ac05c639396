"""The cache of Django, and its sessions on it, in database 1."""

from django.conf import settings
from redis.backoff import ConstantBackoff
from redis.exceptions import ConnectionError
from redis.retry import Retry
from usual import replicas, usually

settings.configure(
    CACHES={
        'default': {
            'BACKEND': 'django_redis.cache.RedisCache',
            'LOCATION': 'redis://mymaster/1',
            'OPTIONS': {
                'CLIENT_CLASS': 'django_redis.client.SentinelClient',
                'SENTINELS': replicas,
                # Without this, Django takes an error for a session that is not there, and begins a new one.
                'CONNECTION_POOL_KWARGS': {
                    'retry': Retry(ConstantBackoff(0.1), 100),
                    'retry_on_error': [ConnectionError],
                },
            },
        }
    },
    DJANGO_REDIS_CONNECTION_FACTORY='django_redis.pool.SentinelConnectionFactory',
    SESSION_ENGINE='django.contrib.sessions.backends.cache',
)

from django.contrib.sessions.backends.cache import SessionStore  # noqa: E402
from django.core.cache import cache  # noqa: E402

tried = 0
acknowledged = 0
session = SessionStore()


def work():
    global tried, acknowledged, session
    tried += 1
    session = SessionStore(session.session_key)
    session['views'] = session.get('views', 0) + 1
    session.save()
    acknowledged += 1
    assert acknowledged <= session['views'] <= tried, f"{acknowledged} <= {session['views']} <= {tried}"
    name = f'user-{tried}'
    if not cache.add(name, {'id': tried}, timeout=60):
        raise RuntimeError('sent again after a lost reply, it found what it had added')
    assert not cache.add(name, {'id': 0}, timeout=60)
    assert cache.get_many([name, 'none']) == {name: {'id': tried}}
    assert 0 < cache.ttl(name) <= 60
    assert name in cache.iter_keys('user-*')
    cache.delete(name)
    assert cache.get(name) is None


usually(work)
