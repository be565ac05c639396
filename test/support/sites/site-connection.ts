import { Duplex } from 'node:stream'
import type { RedisPort } from '../../../src/server/redis/server.ts'
import { endOf } from '../../server/redis/compatibility/conversation.ts'
import {
  decode,
  encode,
  Failure,
  type RedisCommand,
  type Reply,
} from '../../verify/simulator/applications/redis-client.ts'
import type { SimulatedProcess } from '../../verify/simulator/cluster/process.ts'

/** The reply to the commands that are open when the connection closes. */
export const CLOSED = new Failure('UNKNOWN the connection was closed')

/** Node reads this much from a socket at a time. */
const CHUNK_BYTES = 64 << 10

/** The start of a pub/sub message. */
const MESSAGE = /^[*>](3\r\n\$7\r\n|4\r\n\$8\r\np)message\r\n/

const payloadOf = (message: string) => (decode(`*${message.slice(1)}`, 0) as string[]).at(-1) as string

/** A RESP2 connection without delay to a Redis port in virtual time. Calls may overlap. Strings are Latin-1. */
export class SiteConnection {
  /** The payloads of the pub/sub messages that have arrived, also as RESP3 pushes. */
  readonly messages: string[] = []
  readonly #socket: Duplex
  readonly #process: SimulatedProcess
  readonly #pending: ((reply: Reply) => void)[] = []
  #received = ''

  constructor(port: RedisPort, process: SimulatedProcess) {
    this.#process = process
    this.#socket = new Duplex({
      read: () => {},
      write: (bytes: Buffer, _, done) => {
        this.#receive(bytes)
        done()
      },
    })
    this.#socket.once('finish', () => this.reset())
    this.#socket.once('close', () => {
      for (const resolve of this.#pending.splice(0)) resolve(CLOSED)
    })
    port.accept(Object.assign(this.#socket, { localAddress: '127.0.0.1', remoteAddress: '127.0.0.1', remotePort: 1 }))
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed
  }

  async call(...command: RedisCommand): Promise<Reply> {
    return (await this.pipeline([command]))[0] as Reply
  }

  /** Sends all commands at once, and resolves with their replies. */
  async pipeline(commands: readonly RedisCommand[]): Promise<Reply[]> {
    if (!this.isOpen) return commands.map(() => CLOSED)
    const replies = commands.map(() => new Promise<Reply>((resolve) => this.#pending.push(resolve)))
    const bytes = Buffer.from(commands.map(encode).join(''), 'latin1')
    this.#process.run(() => {
      for (let at = 0; at < bytes.length; at += CHUNK_BYTES) this.#socket.push(bytes.subarray(at, at + CHUNK_BYTES))
    })
    return Promise.all(replies)
  }

  /** Leaves the replies in the port's buffer until {@link resumeReading}. */
  stopReading(): void {
    this.#socket.cork()
  }

  resumeReading(): void {
    this.#socket.uncork()
  }

  /** Ends the input, as both an orderly close and a half-close do. */
  end(): void {
    this.#process.run(() => this.#socket.push(null))
  }

  /** Breaks the connection. */
  reset(): void {
    this.#socket.destroy()
  }

  #receive(bytes: Buffer): void {
    const text = this.#received + bytes.toString('latin1')
    let [at, count] = [0, 0]
    for (let end = endOf(text, at); !Number.isNaN(end); at = end, end = endOf(text, at)) {
      if (MESSAGE.test(text.slice(at, at + 20))) this.messages.push(payloadOf(text.slice(at, end)))
      else this.#pending[count++]?.(decode(text, at))
    }
    this.#pending.splice(0, count)
    this.#received = text.slice(at)
  }
}
