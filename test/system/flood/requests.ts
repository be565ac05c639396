/** The data of a flooded cluster, and the requests that a crowd can send to each port, as bytes. */
import { encodeHello, encodeRequest, type RequestOptions } from '../../../src/consensus/codec/client.ts'
import { CLIENT_VERSION } from '../../../src/consensus/codec/limits.ts'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { encodeWatch, FROM_PRESENT } from '../../../src/consensus/execution/watch.ts'
import { frame } from '../../../src/core/codec/frame.ts'
import { getCommand, putCommand, transactionCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { encodeCommand } from '../../server/redis/compatibility/conversation.ts'

export const PORTS = ['redis', 'http', 'websocket'] as const
export type Port = (typeof PORTS)[number]

/** The sizes of values. The keys `read/SIZE` and `write/SIZE` exist, so that a full cluster accepts the writes. */
export const SIZES = [10, 1000, 30_000, 200_000, 1_000_000] as const

const ELEMENT_BYTES = 1000

const filler = (size: number) => 'x'.repeat(size)

/** The Redis commands that create the data that the requests use. */
export function* dataCommands(): Iterable<string[]> {
  const elements = Array<string>(1000).fill(filler(ELEMENT_BYTES))
  for (const size of SIZES) for (const use of ['read', 'write']) yield ['set', `${use}/${size}`, filler(size)]
  for (let i = 0; i < 30; i++) yield ['rpush', 'list', ...elements]
  for (let i = 0; i < 7; i++) yield ['rpush', 'short-list', ...elements]
  for (let i = 0; i < 100; i++) {
    const names = Array.from({ length: 1000 }, (_, at) => `${1000 * i + at}`)
    yield ['mset', ...names.flatMap((name) => [`k${name}`, 'x'])]
    yield ['sadd', 'set', ...names]
  }
}

/**
 * Returns the bytes of one request.
 *
 * @param session the name of a new session, for the ports that have sessions; null for none
 */
type Encode = (size: number, session: string | null) => Uint8Array

const redis = (...commands: string[][]) => Buffer.from(commands.map(encodeCommand).join(''), 'latin1')

function http(line: string, body = '', session: string | null = null): Buffer {
  const headers = session === null ? '' : `Epaxos-Session: ${session}\r\nEpaxos-Request: 1\r\n`
  return Buffer.from(`${line} HTTP/1.1\r\nHost: localhost\r\n${headers}Content-Length: ${body.length}\r\n\r\n${body}`)
}

function library(commands: Uint8Array[], session: string | null, options?: RequestOptions): Uint8Array {
  const group = encodeGroup(commands, session === null ? undefined : { session, first: 1, acknowledged: 0 })
  return encodeRequest(1, group, options).slice()
}

/** A binary WebSocket message of a client. Its mask is zero. */
export function webSocketMessage(payload: Uint8Array): Buffer {
  const header = Buffer.alloc(14)
  header.writeUInt16BE(0x82ff)
  header.writeUInt32BE(payload.length, 6)
  return Buffer.concat([header, payload])
}

export const WEBSOCKET_HANDSHAKE = Buffer.concat([
  Buffer.from('GET /client HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n'),
  Buffer.from(`Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${'A'.repeat(22)}==\r\n\r\n`),
  webSocketMessage(encodeHello({ version: CLIENT_VERSION, proof: new Uint8Array(0) })),
])

/** The bytes that send these requests at once. */
export function pipelined(port: Port, requests: readonly Uint8Array[]): Buffer {
  return port === 'websocket' ? webSocketMessage(frame(requests)) : Buffer.concat(requests)
}

export const REQUESTS: Readonly<Record<Port, Readonly<Record<string, Encode>>>> = {
  redis: {
    set: (size) => redis(['set', `write/${size}`, filler(size)]),
    get: (size) => redis(['get', `read/${size}`]),
    getset: (size) => redis(['getset', `write/${size}`, filler(size)]),
    push: (size) => redis(['rpush', 'growing', filler(size)], ['ltrim', 'growing', '-2', '-1']),
    mget: (size) => redis(['mget', ...SIZES.flatMap(() => Array<string>(4).fill(`read/${size}`))]),
    keys: () => redis(['keys', '*']),
    lrange: () => redis(['lrange', 'list', '0', '-1']),
    smembers: () => redis(['smembers', 'set']),
    script: (size) => redis(['eval', 'return redis.call("get", KEYS[1])', '1', `read/${size}`]),
    'endless multi': (size) => redis(['multi'], ['set', `write/${size}`, filler(size)]),
    'pub/sub': (size) => redis(['hello', '3'], ['subscribe', 'news'], ['publish', 'news', filler(size)]),
    blpop: () => redis(['blpop', 'nothing', '0']),
  },
  http: {
    put: (size, session) => http(`PUT /kv/write/${size}`, filler(size), session),
    get: (size) => http(`GET /kv/read/${size}`),
    'get through the log': (size) => http(`GET /kv/read/${size}?consistency=log`),
    transaction: (size, session) =>
      http('POST /transaction', `{"then":[{"get":"read/${size}"},{"put":"k0","value":"x"}]}`, session),
    list: () => http('GET /list/short-list'),
    set: () => http('GET /set/set'),
    keys: () => http('GET /keys?prefix=read/&values=true'),
    watch: () => http('GET /watch?present=true&prefix=write/'),
    events: () => http('GET /events'),
    backup: () => http('GET /backup'),
  },
  websocket: {
    put: (size, session) => library([putCommand(`write/${size}`, filler(size))], session),
    get: (size) => library([getCommand(`read/${size}`)], null, { consistency: 'linearizable' }),
    'stale get': (size) => library([getCommand(`read/${size}`)], null, { consistency: 'stale' }),
    transaction: (size, session) =>
      library([transactionCommand({ then: [{ get: `read/${size}` }, { put: 'k0', value: 'x' }] })], session),
    lrange: (_, session) => library([dataCommand('lrange', ['short-list'], ['0', '-1'])], session),
    watch: () => encodeRequest(1, encodeWatch(Buffer.from('write/'), FROM_PRESENT), { consistency: 'stale' }).slice(),
  },
}
