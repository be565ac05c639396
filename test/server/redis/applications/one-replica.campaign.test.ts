/** Applications that are tested at one replica, without a failover. */
import { writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LiveCluster } from '../../../live/cluster.ts'
import { Cli, withFolder } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { NCHAN_MODULE, requiring } from '../../../support/requirements.ts'
import { until } from '../../../support/until.ts'
import { times } from '../connection/pipelines.ts'

const test = suite('unmodified Redis applications at one replica')

const MESSAGES = times(100, (at) => `message ${at}`)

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
)('Nchan delivers the messages of two web servers to the subscribers of both', () =>
  LiveCluster.use({}, (cluster) =>
    withFolder(async (folder) => {
      const urls = await Promise.all((await freePorts(2)).map((port) => startNchan(folder, port, cluster.redisPort(0))))
      const live = await Promise.all(urls.map(subscribe))
      for (const [at, message] of MESSAGES.entries()) assert.ok(await publish(urls[at % 2] as string, message))
      const all = [...live, await subscribe(urls[0] as string)]
      await until(() => all.every((messages) => messages.includes(MESSAGES.at(-1) as string)), 'the last message')
      for (const messages of all) assert.equal(messages, MESSAGES)
    }),
  ),
)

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
