import { writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { connect as connectTcp } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import { Connection } from '../../../src/client/connection/connection.ts'
import { requestsOf } from '../../../src/consensus/node/base/requests.ts'
import { SecretFile } from '../../../src/consensus/tls/secrets.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { Replica } from '../../../src/embedded/replica.ts'
import { serveClients } from '../../../src/server/http/server.ts'
import { serveRedis } from '../../../src/server/redis/index.ts'
import { withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { suite } from '../../support/suite.ts'
import { until } from '../../support/until.ts'

const test = suite('the secret of a replica and of its servers')

const [OLD, NEW] = ['the-old-secret', 'the-new-secret']
const LOCAL = { host: '127.0.0.1', port: 0 }
const LIMIT_MS = 20_000

async function openAll(secrets: readonly (string | SecretFile)[]): Promise<Replica[]> {
  const peers = (await freePorts(secrets.length)).map((port) => `127.0.0.1:${port}`)
  const replicas = await Promise.all(
    secrets.map((secret, id) =>
      Replica.open({ id, peers, secret, durability: 'memory', machine: new KeyValueStore() }),
    ),
  )
  await Promise.all(replicas.map((replica) => replica.ready()))
  return replicas
}

function secretFile(path: string, ...secrets: string[]): Promise<SecretFile> {
  writeFileSync(path, secrets.join('\n'))
  return SecretFile.open(path)
}

function reload(replica: Replica, path: string, ...secrets: string[]): Promise<void> {
  writeFileSync(path, secrets.join('\n'))
  return requestsOf(replica).security.reloadSecrets()
}

test('a server inherits the secret of its replica, unless it has its own or null', async () => {
  await using replica = (await openAll([OLD]))[0] as Replica
  for (const [given, expected] of [
    [{}, [OLD]],
    [{ secret: undefined as never }, [OLD]],
    [{ secret: NEW }, [NEW]],
    [{ secret: null }, ['none', OLD, NEW]],
  ] as const) {
    await using http = await serveClients(replica, { ...LOCAL, ...given })
    const redis = await serveRedis(replica, { ...LOCAL, ...given })
    try {
      for (const secret of ['none', OLD, NEW]) {
        const headers = secret === 'none' ? {} : { authorization: `Bearer ${secret}` }
        const { ok } = await fetch(`http://127.0.0.1:${http.port}/status`, { headers })
        const socket = connectTcp(redis.port, LOCAL.host)
        socket.write(`${secret === 'none' ? '' : `AUTH ${secret}\r\n`}GET a\r\nQUIT\r\n`)
        const isAccepted = (expected as readonly string[]).includes(secret)
        assert.equal(
          [ok, !/NOAUTH/.test(await text(socket))],
          [isAccepted, isAccepted],
          JSON.stringify([given, secret]),
        )
      }
    } finally {
      await redis.close()
    }
  }
})

test('the connections of a removed secret close on an idle replica, and the others stay', () =>
  withFolder(async (folder) => {
    const path = join(folder, 'secret')
    const file = await secretFile(path, OLD, NEW)
    await using replica = (await openAll([file]))[0] as Replica
    await using http = await serveClients(replica, { ...LOCAL, secret: file })
    const redis = await serveRedis(replica, { ...LOCAL, secret: file })
    const url = `http://127.0.0.1:${http.port}`
    const closed: string[] = []
    try {
      for (const secret of [OLD, NEW]) {
        const onClose = (kind: string) => () => void closed.push(`${secret} ${kind}`)
        for (const line of [`AUTH ${secret}`, `HELLO 3 AUTH default ${secret}\r\nSUBSCRIBE news`]) {
          const socket = connectTcp(redis.port, LOCAL.host).on('close', onClose(line.split(' ')[0] as string))
          await new Promise((resolve) => socket.on('data', resolve).write(`${line}\r\n`))
        }
        for (const route of ['watch', 'events']) {
          await new Promise((resolve) => {
            get(`${url}/${route}`, { headers: { authorization: `Bearer ${secret}` } }, (response) => {
              resolve(
                response
                  .on('error', () => {})
                  .on('close', onClose(route))
                  .resume(),
              )
            })
          })
        }
        const connection = await Connection.open(url, { secret })
        connection.onClose = onClose('library')
      }
      await reload(replica, path, NEW, OLD)
      await reload(replica, path, 'short')
      await replica.put('a', 'b')
      assert.equal(closed, [])
      await reload(replica, path, NEW)
      await until(() => closed.length >= 5, 'the connections to close', LIMIT_MS)
      await replica.put('a', 'c')
      const kinds = ['AUTH', 'HELLO', 'events', 'library', 'watch']
      assert.equal(
        closed.toSorted(),
        kinds.map((kind) => `${OLD} ${kind}`),
      )
    } finally {
      await redis.close()
    }
  }))

test('a peer that has only the removed secret loses its links, and the others link again', () =>
  withFolder(async (folder) => {
    const paths = [join(folder, '0'), join(folder, '1')]
    const files = await Promise.all(paths.map((path) => secretFile(path, OLD, NEW)))
    const replicas = await openAll([...files, OLD])
    const [first, second, stale] = replicas as [Replica, Replica, Replica]
    try {
      for (const secrets of [[NEW, OLD], [NEW]])
        for (const [id, path] of paths.entries()) await reload(replicas[id] as Replica, path, ...secrets)
      const upAt = (replica: Replica) => replica.members().members.map(({ up }) => up)
      const views = () => [first, second, stale].map(upAt).join(' ')
      await until(() => views() === 'true,true,false true,true,false false,false,true', 'new links', LIMIT_MS)
      await first.put('a', 'b')
    } finally {
      await Promise.all(replicas.map((replica) => replica.close()))
    }
  }))

test.run()
