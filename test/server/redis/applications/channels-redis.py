"""The two layers of Django's channels. A message that is on its way at a kill may be lost, or come twice."""

import asyncio
import itertools
import logging

from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubChannelLayer
from usual import replicas, usually


logging.disable(logging.CRITICAL)


def host():
    return {'sentinels': replicas, 'master_name': 'mymaster'}


layers = [RedisChannelLayer(hosts=[host()]), RedisPubSubChannelLayer(hosts=[host()])]
numbers = itertools.count()
loop = asyncio.new_event_loop()


async def hear(layer, channel, message):
    while await layer.receive(channel) != message:
        pass


async def talk(layer):
    channel = await layer.new_channel()
    await layer.group_add('group', channel)
    for send, to in [(layer.send, channel), (layer.group_send, 'group')]:
        message = {'type': 'news', 'number': next(numbers)}
        await send(to, message)
        await asyncio.wait_for(hear(layer, channel, message), 3)
    await layer.group_discard('group', channel)


async def work():
    await asyncio.gather(*map(talk, layers))


usually(lambda: loop.run_until_complete(work()))
