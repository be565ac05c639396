/** Many connections that send the same kind of request to one replica, again and again. */
import { randomUUID } from 'node:crypto'
import { connect, type Socket } from 'node:net'
import type { Random } from '../../support/random.ts'
import type { LiveCluster } from '../live/cluster.ts'
import { PORTS, type Port, pipelined, REQUESTS, SIZES, WEBSOCKET_HANDSHAKE } from './requests.ts'

export interface CrowdPlan {
  readonly replica: number
  readonly port: Port
  /** A name in {@link REQUESTS}. */
  readonly request: string
  readonly size: number
  readonly connections: number
  /** The requests that a connection sends at once. */
  readonly depth: number
  /** Whether each request has a session of its own. */
  readonly sessions: boolean
  /** `reads` its responses, `never reads` them, or `stalls` before the last byte of its requests. */
  readonly client: 'reads' | 'never reads' | 'stalls'
}

const TICK_MS = 250

/** The most that a connection sends at once, and that this process builds for all connections of a crowd. */
const MAX_SEND_BYTES = 12 << 20
const MAX_BUILT_BYTES = 256 << 20

/** All connections read into this buffer, and ignore it. */
const DISCARDED = Buffer.alloc(1 << 20)

export function drawPlan(random: Random, replicas: readonly number[]): CrowdPlan {
  const port = random.pick(PORTS)
  return {
    replica: random.pick(replicas),
    port,
    request: random.pick(Object.keys(REQUESTS[port])),
    size: random.pick([...SIZES, ...SIZES.slice(-2)]),
    connections: random.pick([1, 10, 30, 100, 300, 600, 1500]),
    depth: random.pick([1, 1, 10, 100, 2000]),
    sessions: port !== 'redis' && random.chance(0.4),
    client: random.pick(['reads', 'reads', 'never reads', 'never reads', 'stalls'] as const),
  }
}

export function describe({ replica, port, request, size, connections, depth, sessions, client }: CrowdPlan): string {
  const each = `${depth} × ${port} ${request} (${size} B${sessions ? ', sessions' : ''})`
  return `replica ${replica}: ${connections} connections, each sends ${each} and ${client}`
}

interface Member {
  readonly socket: Socket
  /** Whether the next requests may be sent. */
  isDue: boolean
}

export class Crowd {
  /** The bytes of all responses so far, including refusals. */
  receivedBytes = 0
  readonly #plan: CrowdPlan
  readonly #port: number
  readonly #members = new Set<Member>()
  readonly #timer: NodeJS.Timeout
  /** What all connections send, unless they have sessions. */
  readonly #shared: Buffer

  constructor(cluster: LiveCluster, plan: CrowdPlan) {
    const { port, replica } = plan
    this.#plan = plan
    this.#port = port === 'redis' ? cluster.redisPort(replica) : Number(new URL(cluster.url(replica)).port)
    this.#shared = this.#build(MAX_SEND_BYTES)
    this.#timer = setInterval(() => this.#tick(), TICK_MS)
    this.#tick()
  }

  close(): void {
    clearInterval(this.#timer)
    for (const { socket } of this.#members) socket.destroy()
  }

  #build(maxBytes: number): Buffer {
    const { port, request, size, depth, sessions, client } = this.#plan
    const encode = () => REQUESTS[port][request]?.(size, sessions ? randomUUID() : null) as Uint8Array
    const first = encode()
    const length = Math.max(Math.min(depth, Math.floor(maxBytes / first.length)), 1)
    const requests = Array.from({ length }, (_, i) => (sessions && i > 0 ? encode() : first))
    return pipelined(port, requests).subarray(0, client === 'stalls' ? -1 : undefined)
  }

  /** Replaces the connections that the replica has closed, and lets the others send again. */
  #tick(): void {
    const { connections, sessions, client } = this.#plan
    while (this.#members.size < connections) this.#open()
    // Sending takes time, and this process also runs the small clients.
    const endMs = performance.now() + TICK_MS / 5
    for (const member of [...this.#members]) {
      if (!member.isDue || member.socket.writableLength > 0 || performance.now() > endMs) continue
      member.isDue = client === 'never reads'
      member.socket.write(
        sessions ? this.#build(Math.min(MAX_SEND_BYTES, MAX_BUILT_BYTES / connections)) : this.#shared,
      )
      this.#members.delete(member)
      this.#members.add(member)
    }
  }

  #open(): void {
    const { port, client } = this.#plan
    let isGreeted = port !== 'websocket'
    const callback = (bytes: number) => {
      this.receivedBytes += bytes
      member.isDue ||= client !== 'stalls' || !isGreeted
      isGreeted = true
      return client !== 'never reads'
    }
    const socket = connect({ host: '127.0.0.1', port: this.#port, onread: { buffer: DISCARDED, callback } })
    const member = { socket, isDue: isGreeted }
    if (!isGreeted) socket.write(WEBSOCKET_HANDSHAKE)
    else if (client === 'never reads') socket.pause()
    socket.on('error', () => {}).on('close', () => this.#members.delete(member))
    this.#members.add(member)
  }
}
