from calls import key, password, role, write_forever
from redis import __version__
from redis.cluster import ClusterNode, RedisCluster

SCRIPT = "return redis.call('incr', KEYS[1])"

# The recipe goes here.


def tour():
    counters = [f'{tag}{key}:counter' for tag in ('{b}', '{a}')]
    for counter in counters:
        assert redis.eval(SCRIPT, 1, counter) == 1
        assert redis.evalsha(redis.script_load(SCRIPT), 1, counter) == 2
        assert redis.pipeline(transaction=True).incr(counter).incr(counter).execute() == [3, 4]
        id = redis.xadd(f'{counter}:stream', {'field': 'value'})
        assert redis.xread({f'{counter}:stream': 0})[0][1][0][0] == id
        with redis.pubsub() as subscriber:
            node = redis.get_node_from_key(counter)
            subscriber.ssubscribe(counter)
            assert subscriber.get_sharded_message(timeout=60, target_node=node)['type'] == 'ssubscribe'
            redis.spublish(counter, 'hello')
            assert subscriber.get_sharded_message(timeout=60, target_node=node)['data'] == b'hello'
    assert redis.pipeline().incr(counters[0]).incr(counters[1]).execute() == [5, 5]
    assert sorted(name.decode() for name in redis.scan_iter(f'{{?}}{key}:counter')) == sorted(counters)


if role == 'writer':
    tour()
write_forever(__version__, lambda id: redis.rpush(key, id))
