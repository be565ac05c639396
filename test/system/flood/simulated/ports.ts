/** Connects simulated sockets to the ports of a site, and tells the successes among their replies from the errors. */
import {
  ClientMessageType,
  decodeFromServer,
  encodeHello,
  ResponseOutcome,
} from '../../../../src/consensus/codec/client.ts'
import { CLIENT_VERSION } from '../../../../src/consensus/codec/limits.ts'
import type { ClientSocket } from '../../../../src/server/redis/connection/parts.ts'
import type { Site } from '../../../support/sites/sites.ts'
import type { Port } from '../requests.ts'
import type { EventLoop } from './event-loop.ts'
import { Socket } from './socket.ts'

type OnReply = (isSuccess: boolean) => void

/** The header that `webSocketMessage` writes, and the offset of the length in it. */
const HEADER_BYTES = 14
const LENGTH_AT = 6

/** @param onReply null for a client that does not read */
export function connect(site: Site, port: Port, onReply: OnReply | null): Socket {
  const socket = new Socket(site.process as EventLoop, (accepted) => {
    if (port === 'redis') site.port.accept(accepted as unknown as ClientSocket)
    else acceptWebSocket(site, accepted)
  })
  if (onReply !== null) socket.onReceive = port === 'redis' ? redisReader(onReply) : webSocketReader(onReply)
  return socket
}

/** Stands in for `WsAcceptor`. Each message starts a chunk. */
function acceptWebSocket(site: Site, socket: Socket): void {
  const events = site.servers.webSockets.opened({
    remoteAddress: socket.remoteAddress,
    get bufferedBytes() {
      return socket.writableLength
    },
    send: (message) => socket.write(message),
    pause: () => socket.pause(),
    resume: () => socket.resume(),
    markAuthenticated: () => {},
    end: () => socket.destroy(),
    close: () => socket.destroy(),
  })
  const chunks: Buffer[] = []
  let [partialBytes, declaredBytes] = [0, 0]
  socket.on('data', (chunk: Buffer) => {
    if (chunks.push(chunk) === 1) declaredBytes = chunk.readUInt32BE(LENGTH_AT)
    partialBytes += chunk.length
    if (partialBytes === HEADER_BYTES + declaredBytes) {
      const { buffer, byteOffset } = Buffer.concat(chunks.splice(0))
      events.message(new Uint8Array(buffer, byteOffset + HEADER_BYTES, declaredBytes), true)
      partialBytes = declaredBytes = 0
    }
    if (!socket.destroyed) events.received?.(partialBytes, declaredBytes)
  })
  socket.on('drain', () => events.drained?.()).on('close', () => events.closed(''))
  events.message(encodeHello({ version: CLIENT_VERSION, proof: new Uint8Array(0) }), true)
}

function webSocketReader(onReply: OnReply): (bytes: Uint8Array) => void {
  return (bytes) =>
    decodeFromServer(bytes, (message) => {
      if (message.type === ClientMessageType.response) onReply(message.outcome === ResponseOutcome.done)
    })
}

/** Skips over RESP, without a copy of its strings. A pub/sub message is no reply. */
function redisReader(onReply: OnReply): (bytes: Uint8Array) => void {
  let [line, kind] = ['', '']
  /** The values that the current reply still lacks, and the bytes that the current string lacks. */
  let [values, skipped] = [0, 0]
  const endLine = () => {
    if (values === 0) [kind, values] = [line.charAt(0), 1]
    const length = Number(line.slice(1))
    if ('*>~%'.includes(line.charAt(0))) values += Math.max(length, 0) * (line[0] === '%' ? 2 : 1)
    if (line[0] === '$' && length >= 0) skipped = length + 1
    else if (--values === 0 && kind !== '>') onReply(kind !== '-')
    // The line feed behind a string ends it like a simple value.
    line = skipped > 0 ? '+' : ''
  }
  return (bytes) => {
    for (let at = 0; at < bytes.length;) {
      const step = Math.min(skipped, bytes.length - at)
      skipped -= step
      at += Math.max(step, 1)
      if (step > 0) continue
      if (bytes[at - 1] === 0x0a) endLine()
      else line += String.fromCharCode(bytes[at - 1] as number)
    }
  }
}
