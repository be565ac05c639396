import { readFileSync, writeFileSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../../src/server/redis/index.ts'
import { Replicas } from '../../../support/clusters/replicas.ts'
import { volume } from '../../../support/volumes.ts'
import { converse, exchangesOf } from './conversation.ts'

const test = suite('Replies are those of Redis 7.0.15')
const FILE = new URL('conversation.txt', import.meta.url)

/** The port of a real Redis without any keys: its replies are written into the file. */
const REAL = process.env.EPAXOS_REDIS_PORT_TO_RECORD

let replicas: Replicas
let server: RedisServer

test.before(async () => {
  replicas = await Replicas.open({ count: 1, machine: () => new KeyValueStore() })
  server = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0 })
})
test.after(async () => {
  await replicas.close()
  await server.close()
})

test('to every command of the conversation', async () => {
  const text = readFileSync(FILE, 'utf8')
  if (REAL !== undefined) return writeFileSync(FILE, await recorded(text, Number(REAL)))
  const exchanges = exchangesOf(text)
  const commands = exchanges.map(({ command }) => command)
  const replies = await converse(server.port, commands)
  const shown = replies.map((reply, i) => `${commands[i]}\n  ${reply}`).join('\n')
  assert.is(shown, exchanges.map(({ command, reply }) => `${command}\n  ${reply}`).join('\n'))
  volume('replies compared with those of Redis', replies.length)
})

/** The text with the replies of the server at the port. */
async function recorded(text: string, port: number): Promise<string> {
  const lines = text.split('\n').filter((line) => line !== '' && !line.startsWith('  '))
  const commands = lines.filter((line) => !line.startsWith('#'))
  const replies = await converse(port, commands)
  const written = lines.map((line) => (line.startsWith('#') ? `\n${line}` : `${line}\n  ${replies.shift()}`))
  return `${written.join('\n').trimStart()}\n`
}

test.run()
