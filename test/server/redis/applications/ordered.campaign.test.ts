/** Applications that rely on an order of messages. They are tested without a failover. */
import { writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli, withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { NCHAN_MODULE, requiring } from '../../../support/requirements.ts'
import { TcpProxy } from '../../../support/tcp-proxy.ts'
import { until } from '../../../support/until.ts'
import { LiveCluster } from '../../../system/live/cluster.ts'
import { times } from '../connection/pipelines.ts'

const test = suite('unmodified Redis applications that order their messages')

const MESSAGES = times(150, (at) => `message ${at}`)
const PUBLISHERS = 12

/** Starts a web server with Nchan, and resolves with the URL of a channel once that is connected to its store. */
async function startNchan(folder: string, port: number, redisPort: number): Promise<string> {
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path ${folder};`)
  const file = join(folder, `${port}.conf`)
  writeFileSync(
    file,
    `load_module ${NCHAN_MODULE};
    daemon off; master_process off; pid ${port}.pid; error_log stderr;
    events {}
    http {
      access_log off; ${temporary.join(' ')}
      upstream store { nchan_redis_server 127.0.0.1:${redisPort}; }
      server {
        listen 127.0.0.1:${port};
        nchan_message_buffer_length ${MESSAGES.length};
        location ~ ^/(\\w+)$ { nchan_pubsub; nchan_channel_id $1; nchan_redis_pass store; }
      }
    }`,
  )
  const nginx = new Cli(['-p', folder, '-c', file, '-e', 'stderr'], {}, ['nginx'])
  const url = `http://127.0.0.1:${port}`
  const isConnected = () => publish(`${url}/probe`, 'probe').catch(() => false)
  await until(isConnected, 'Nchan to find a master').catch((error) => assert.unreachable(`${error}\n${nginx.stderr}`))
  return `${url}/news`
}

async function publish(url: string, body: string): Promise<boolean> {
  const response = await fetch(url, { method: 'POST', body })
  await response.text()
  return response.ok
}

/** Subscribes, and adds each message to the returned array until the server stops. */
async function subscribe(url: string): Promise<string[]> {
  const { body } = await fetch(url, { headers: { accept: 'text/event-stream' } })
  const messages: string[] = []
  const read = async (text = '') => {
    for await (const chunk of body as AsyncIterable<Uint8Array>) {
      text += Buffer.from(chunk).toString()
      messages.splice(0, messages.length, ...(text.match(/(?<=^data: ).*(?=\n)/gm) ?? []))
    }
  }
  read().catch(() => {})
  return messages
}

requiring(
  test,
  'nginx',
  'Nchan',
)('Nchan loses nothing with its servers at three replicas that are 30 ms apart', async () => {
  const proxies: TcpProxy[] = []
  const via = async (_from: number, _to: number, port: number) => {
    const proxy = Object.assign(await TcpProxy.open(port), { delayMs: 15 })
    proxies.push(proxy)
    return proxy.port
  }
  const run = async (cluster: LiveCluster, folder: string) => {
    const ports = await freePorts(3)
    const urls = await Promise.all(ports.map((port, id) => startNchan(folder, port, cluster.redisPort(id))))
    const live = await Promise.all(urls.map(subscribe))
    // A subscriber starts with the stored messages.
    assert.ok(await publish(urls[0] as string, MESSAGES[0] as string))
    await until(() => live.every(({ length }) => length > 0), 'the first message')
    const publishAt = async (id: number) => {
      for (const message of MESSAGES.slice(1).filter((_, at) => at % PUBLISHERS === id))
        assert.ok(await publish(urls[id % 3] as string, message))
    }
    await Promise.all(times(PUBLISHERS, publishAt))
    const stored = await subscribe(urls[0] as string)
    await until(() => stored.length === MESSAGES.length, 'the stored messages')
    await until(() => live.every((messages) => messages.includes(stored.at(-1) as string)), 'the last message')
    assert.equal(stored.toSorted(), MESSAGES.toSorted())
    for (const messages of live) assert.equal(messages, stored)
  }
  try {
    await LiveCluster.use({ via }, (cluster) => withFolder((folder) => run(cluster, folder)))
  } finally {
    await Promise.all(proxies.map((proxy) => proxy.close()))
  }
})

requiring(test, 'packages of test/server/redis/applications')('rsmq keeps the order of concurrent messages', () =>
  LiveCluster.use({}, async (cluster) => {
    const Queues = createRequire(import.meta.url)('rsmq')
    const [queues, qname] = [new Queues({ host: '127.0.0.1', port: cluster.redisPort(0) }), 'queue']
    try {
      await queues.createQueueAsync({ qname })
      await Promise.all(MESSAGES.map((message) => queues.sendMessageAsync({ qname, message })))
      for (const message of MESSAGES) assert.is((await queues.popMessageAsync({ qname })).message, message)
    } finally {
      await new Promise((resolve) => queues.quit(resolve))
    }
  }),
)

test.run()
