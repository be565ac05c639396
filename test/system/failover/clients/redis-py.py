from calls import key, password, write_forever
from redis import Redis, Sentinel, __version__
from redis.backoff import ConstantBackoff, NoBackoff
from redis.retry import Retry

# The recipe goes here.
write_forever(__version__, lambda id: redis.rpush(key, id))
