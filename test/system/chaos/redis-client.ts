import { connect, type Socket } from 'node:net'
import { CommandError } from '../../../src/core/base/errors.ts'
import { ResultOutcome } from '../../../src/store/encoding/command-results.ts'
import { endOf } from '../../server/redis/compatibility/conversation.ts'
import type { KeyValueClientInput } from '../../verify/simulator/workloads/workload-key-value.ts'

/** A paused replica does not reply, so the outcome of its commands is unknown. */
const TIMEOUT_MS = 3000

const DONE = `${ResultOutcome.done}:`
const ABSENT = `${ResultOutcome.absent}:`
const UNMET = `${ResultOutcome.unmet}:`

/** A Redis client for one replica, with one command in flight. It reconnects after its connection closes. */
export class RedisClient {
  readonly #port: number
  #socket: Socket | null = null
  /** Once the connection is open, a command that was sent may have arrived. */
  #isOpen = false

  constructor(port: number) {
    this.#port = port
  }

  /** Whether Redis has a command for it. */
  static can(input: KeyValueClientInput): boolean {
    return input.f !== 'transaction'
  }

  /** Resolves with the result in the workload's format. Rejects with a `CommandError`. */
  async ask(input: KeyValueClientInput): Promise<string> {
    if (input.f === 'transaction') throw new Error('this is not possible')
    if (input.f === 'cas') return await this.#compareAndSet(input.key, input.from, input.to)
    const { operation } = input
    if ('put' in operation) return (await this.send('set', operation.put, operation.value)) && DONE
    if ('get' in operation) return wordsOf(await this.send('get', operation.get))
    if ('delete' in operation) return (await this.send('del', operation.delete)) === ':1' ? DONE : ABSENT
    const reply = await this.send('incrby', operation.increment, String(operation.by))
    return reply.startsWith(':') ? `${DONE}${reply.slice(1)}` : `${ResultOutcome.notCounter}:`
  }

  close(): void {
    this.#socket?.destroy()
    this.#socket = null
  }

  async #compareAndSet(key: string, from: string | null, to: string): Promise<string> {
    if (from === null) return (await this.send('set', key, to, 'nx')) === '+OK' ? DONE : UNMET
    await this.send('watch', key)
    if (wordsOf(await this.send('get', key)) !== `${DONE}${from}`) return (await this.send('unwatch')) && UNMET
    await this.send('multi')
    await this.send('set', key, to)
    if ((await this.send('exec')).startsWith('*1')) return DONE
    // Another client changed the key in the meantime, possibly to the same value, so this proves nothing.
    throw new CommandError('busy', 'refused', 'the key has changed')
  }

  #dial(): Socket {
    const socket = connect(this.#port, '127.0.0.1').setNoDelay(true)
    this.#isOpen = false
    socket.on('error', () => {})
    socket.once('connect', () => {
      this.#isOpen = true
    })
    this.#socket = socket
    return socket
  }

  /** Resolves with the reply, without the end of its last line. */
  send(...words: string[]): Promise<string> {
    const socket = this.#socket ?? this.#dial()
    const command = words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join('')
    return new Promise((resolve, reject) => {
      let heard = ''
      const end = (error: CommandError | null) => {
        clearTimeout(timer)
        socket.removeAllListeners('data').removeAllListeners('close')
        if (error === null) return resolve(heard.slice(0, -2))
        // Closing the connection discards an open transaction and the watched keys.
        this.close()
        reject(error)
      }
      const lost = () => end(new CommandError('timeout', this.#isOpen ? 'unknown' : 'refused', 'no reply'))
      const timer = setTimeout(lost, TIMEOUT_MS)
      socket.on('close', lost)
      socket.on('data', (chunk) => {
        heard += chunk.toString('latin1')
        if (endOf(heard, 0) === heard.length) end(errorIn(heard))
      })
      socket.write(`*${words.length}\r\n${command}`)
    })
  }
}

function wordsOf(reply: string): string {
  return reply === '$-1' ? ABSENT : `${DONE}${reply.slice(reply.indexOf('\r\n') + 2)}`
}

/** Returns the error for a refused or unknown outcome; null for a normal reply. */
function errorIn(reply: string): CommandError | null {
  if (reply.startsWith('-UNKNOWN')) return new CommandError('timeout', 'unknown', reply)
  return /^-(LOADING|TRYAGAIN|MISCONF|READONLY)/.test(reply) ? new CommandError('not_ready', 'refused', reply) : null
}
