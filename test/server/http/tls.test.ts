import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { type RequestOptions, request } from 'node:https'
import { connect as connectPlain, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { requestsOf } from '../../../src/consensus/node/base/requests.ts'
import type { TlsFiles } from '../../../src/consensus/tls/credentials.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { Replica } from '../../../src/embedded/replica.ts'
import { type ClientServer, serveClients } from '../../../src/server/http/server.ts'
import { type RedisServer, serveRedis } from '../../../src/server/redis/index.ts'
import { TestCa, validFor } from '../../support/clusters/certificates.ts'
import { freePorts } from '../../support/ports.ts'
import { rejects } from '../../support/throws.ts'
import { until } from '../../support/until.ts'

const test = suite('client ports with TLS')

const MAX_CONNECTIONS = 20

const folder = mkdtempSync(join(tmpdir(), 'epaxos-tls-'))
const paths: TlsFiles = { cert: join(folder, 'cert'), key: join(folder, 'key'), ca: join(folder, 'ca') }
const authority = await TestCa.make()
const { ca } = authority

let replica: Replica
let http: ClientServer
let redis: RedisServer

function write(files: TlsFiles): void {
  for (const part of ['cert', 'key', 'ca'] as const) writeFileSync(paths[part], files[part])
}

test.before(async () => {
  write(await authority.sign(['127.0.0.1']))
  const [port] = await freePorts(1)
  const machine = new KeyValueStore()
  replica = await Replica.open({ id: 0, peers: [`127.0.0.1:${port}`], durability: 'memory', machine, tls: paths })
  const where = { host: '127.0.0.1', port: 0, maxConnections: MAX_CONNECTIONS }
  http = await serveClients(replica, where)
  redis = await serveRedis(replica, where)
  await replica.ready()
})
test.after(async () => {
  await replica.close()
  await Promise.all([http.close(), redis.close()])
  rmSync(folder, { recursive: true })
})

async function ask(path: string, options: RequestOptions = {}): Promise<string> {
  const sent = request({ host: '127.0.0.1', port: http.port, path, ca, agent: false, ...options }).end()
  const [response] = await once(sent, 'response')
  return await text(response)
}

/** Resolves with the data received until the server closed, and with the error code, if any. */
function untilClosed(socket: Socket): Promise<string> {
  let received = ''
  socket.on('data', (bytes) => {
    received += bytes.toString('latin1')
  })
  socket.on('error', ({ code }: NodeJS.ErrnoException) => {
    received += ` ${code}`
  })
  return new Promise((resolve) => socket.once('close', () => resolve(received)))
}

function dial(port: number, options: ConnectionOptions & { readonly allowHalfOpen?: boolean } = {}): TLSSocket {
  return connectTls({ host: '127.0.0.1', port, ca, ...options })
}

test('library, HTTP and Redis clients see the same value', async () => {
  const client = await connect(`https://127.0.0.1:${http.port}`, { tls: { ca: paths.ca } })
  await client.put('greeting', 'hello')
  assert.is(await ask('/kv/greeting'), 'hello')
  const socket = dial(redis.port)
  socket.end('get greeting\r\n')
  assert.is(await untilClosed(socket), '$5\r\nhello\r\n')
  await client.close()
})

test('a half-closed connection gets its response, and an HTTP/2 upgrade is served over HTTP/1.1', async () => {
  await replica.put('a', 'value of a')
  const lines = ['GET /kv/a HTTP/1.1', 'Host: 127.0.0.1', 'Connection: Upgrade, HTTP2-Settings', 'Upgrade: h2c']
  for (const count of [2, 4]) {
    const socket = dial(http.port, { allowHalfOpen: true })
    socket.end(`${lines.slice(0, count).join('\r\n')}\r\n\r\n`)
    assert.match(await untilClosed(socket), /^HTTP\/1\.1 200 OK[\s\S]*\r\n\r\nvalue of a$/)
  }
})

test('neither port takes a client without TLS, or with TLS 1.0 or 1.1', async () => {
  for (const port of [http.port, redis.port]) {
    const plain = connectPlain(port, '127.0.0.1')
    plain.write(port === http.port ? 'GET /kv/a HTTP/1.1\r\nHost: a\r\n\r\n' : 'get a\r\n')
    assert.not.match(await untilClosed(plain), /HTTP|value/)
    for (const version of ['TLSv1', 'TLSv1.1'] as const) {
      const old = { minVersion: version, maxVersion: version, ciphers: 'ALL:@SECLEVEL=0' }
      assert.match(await untilClosed(dial(port, old)), /PROTOCOL_VERSION|UNSUPPORTED_PROTOCOL/)
    }
  }
})

test('a client sends nothing to a server with another CA or name, nor to a URL without TLS', async () => {
  const url = `wss://127.0.0.1:${http.port}`
  const other = await TestCa.make()
  await rejects(connect(url), ['unreachable', /--tls-ca, or tls\.ca/])
  await rejects(connect(url, { tls: { ca: other.ca } }), ['unreachable', /--tls-ca, or tls\.ca/])
  await rejects(connect(url.replace('127.0.0.1', 'localhost'), { tls: { ca } }), ['unreachable', /altnames/])
  await rejects(connect(url.replace('wss', 'ws'), { tls: { ca } }), ['configuration', /wss:/])
  await rejects(connect(url, { tls: { ca: join(folder, 'none') } }), ['configuration', /ENOENT/])
})

test('connections that never finish their handshake lock no client out', async () => {
  for (const port of [http.port, redis.port]) {
    const idle = Array.from({ length: MAX_CONNECTIONS + 5 }, () => connectPlain(port, '127.0.0.1'))
    const ends = idle.map(untilClosed)
    await Promise.all(idle.map((socket) => socket.readyState === 'open' || once(socket, 'connect')))
    const client = dial(port)
    await once(client, 'secureConnect')
    client.end(port === http.port ? 'GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n' : 'ping\r\n')
    assert.match(await untilClosed(client), /200 OK|PONG/)
    for (const socket of idle) socket.destroy()
    await Promise.all(ends)
  }
})

test('a new certificate applies to new connections, and open ones continue; a bad one changes nothing', async () => {
  const before = dial(redis.port)
  await once(before, 'secureConnect')
  const serial = before.getPeerCertificate().serialNumber
  const serialNow = async (port: number) => {
    const socket = dial(port)
    await once(socket, 'secureConnect')
    const { serialNumber } = socket.getPeerCertificate()
    socket.destroy()
    return serialNumber
  }
  const good = await authority.sign(['127.0.0.1'])
  const notAfter = new Date(Date.now() - 1000)
  const bad: readonly (readonly [TlsFiles, RegExp])[] = [
    [{ ...good, cert: 'no certificate' }, /invalid certificate: .* is not in PEM format/],
    [{ ...good, key: (await authority.sign(['127.0.0.1'])).key }, /failed to load the certificate and key/],
    [{ ...good, ca: (await TestCa.make()).ca }, /not signed by the given CA/],
    [await authority.sign(['elsewhere']), /is valid for DNS:elsewhere/],
    [await authority.sign(['127.0.0.1'], { usages: ['server'] }), /does not allow client authentication/],
    [await authority.sign(['127.0.0.1'], { ...validFor(1), notAfter }), /expired/],
  ]
  for (const [files, why] of bad) {
    write(files)
    await rejects(replica.reloadCertificate(), ['configuration', why])
    assert.is(await serialNow(http.port), serial)
  }
  // The replica also reloads the files by itself within a minute.
  write(good)
  await requestsOf(replica).security.refresh()
  for (const port of [http.port, redis.port]) assert.is.not(await serialNow(port), serial)
  let received = ''
  before.on('data', (bytes) => {
    received += bytes
  })
  before.write('ping\r\n')
  await until(() => received === '+PONG\r\n', 'the response on the old connection')
  before.destroy()
})

test.run()
