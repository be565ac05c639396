import { endOf } from '../../../server/redis/compatibility/conversation.ts'
import { Violation } from '../checks/violation.ts'
import type { SimulatedReplica } from '../cluster/simulated-replica.ts'
import type { Host } from './host.ts'
import type { End } from './wire.ts'

/** An error reply, or the loss of the connection before the reply. */
export class Failure {
  readonly text: string

  constructor(text: string) {
    this.text = text
  }

  /** The command may have been applied, or may still be. After any other failure it certainly is not. */
  get isUnknown(): boolean {
    return this.text.startsWith('UNKNOWN')
  }
}

export type Reply = string | number | null | Failure | readonly Reply[]

export type RedisCommand = readonly (string | number)[]

const DISCONNECTED = new Failure('UNKNOWN the connection was closed')

/** The errors that a valid command may get. */
const EXPECTED: readonly string[] = [
  'UNKNOWN',
  'LOADING',
  'TRYAGAIN',
  'MISCONF',
  'READONLY',
  'NOSCRIPT',
  'EXECABORT Transaction discarded because WATCH failed',
  // The read that confirms the timeout of a blocking command has timed out.
  'ERR timed out waiting for the replica to catch up',
]

/** The errors that a valid command may also get in a run with small limits. */
const OVER_LIMIT = /^(EXECABORT .*: )?(OOM |ERR command too large|ERR the result is too large)/

/** One RESP2 connection. It never sends a command again. */
export class RedisClient {
  readonly host: Host
  /** The messages that have arrived for its subscriptions. */
  readonly messages: string[] = []
  /** The last reply said that the replica is not ready. */
  isLoading = false
  /** The client closes the connection if a reply takes longer than this. */
  readonly #timeoutMs: number
  readonly #end: End | null = null
  readonly #pending: ((reply: Reply) => void)[] = []
  #received = ''
  #isOpen = false

  /** The client is closed from the start if the replica is down. */
  constructor(host: Host, replica: SimulatedReplica, timeoutMs: number) {
    this.host = host
    this.#timeoutMs = timeoutMs
    const dialled = host.dial(replica)
    if (dialled === null) return
    host.world.happened('connects', host.name, replica.id)
    const close = () => this.close()
    this.#isOpen = true
    this.#end = dialled.wire.client({ data: (bytes) => this.#receive(bytes), end: close, reset: close })
    dialled.servers.acceptRedis(dialled.wire)
  }

  get isOpen(): boolean {
    return this.#isOpen
  }

  async call(...command: RedisCommand): Promise<Reply> {
    return (await this.pipeline([command]))[0] as Reply
  }

  /** Sends all commands at once, sometimes cut in two at any byte, and resolves with their replies. */
  async pipeline(commands: readonly RedisCommand[]): Promise<Reply[]> {
    if (!this.#isOpen) return commands.map(() => DISCONNECTED)
    const { world, random, process, name } = this.host
    world.happened('sends', name, commands.map((command) => command.join(' ')).join('; '))
    const bytes = Buffer.from(commands.map(encode).join(''))
    const cut = random.chance(0.2) ? 1 + random.below(bytes.length - 1) : bytes.length
    this.#end?.send(bytes.subarray(0, cut))
    if (cut < bytes.length) this.#end?.send(bytes.subarray(cut))
    let hasReplies = false
    process.after(this.#timeoutMs, () => hasReplies || this.close())
    const replies = await Promise.all(commands.map(() => new Promise<Reply>((resolve) => this.#pending.push(resolve))))
    hasReplies = true
    return replies
  }

  /** Like {@link pipeline}, but often with pauses between the commands, so that they form separate groups. */
  async overlap(commands: readonly RedisCommand[]): Promise<Reply[]> {
    const { random } = this.host
    if (random.chance(0.5)) return this.pipeline(commands)
    const replies: Promise<Reply>[] = []
    for (const command of commands) {
      if (replies.length > 0) await this.host.sleep(2 * random.next())
      replies.push(this.call(...command))
    }
    return Promise.all(replies)
  }

  /** Sends the commands in `MULTI`, and resolves with the reply to `EXEC`. */
  async transaction(commands: readonly RedisCommand[]): Promise<Reply> {
    return (await this.pipeline([['MULTI'], ...commands, ['EXEC']])).at(-1) as Reply
  }

  close(): void {
    this.#isOpen = false
    this.#end?.close()
    for (const resolve of this.#pending.splice(0)) resolve(DISCONNECTED)
  }

  #receive(bytes: Uint8Array): void {
    this.#received += Buffer.from(bytes).toString('latin1')
    while (this.#isOpen) {
      const end = endOf(this.#received, 0)
      if (Number.isNaN(end)) return
      const text = this.#received.slice(0, end)
      this.#received = this.#received.slice(end)
      this.host.world.happened('gets', this.host.name, text.replaceAll('\r\n', ' '))
      this.#take(decode(text, 0))
    }
  }

  #take(reply: Reply): void {
    if (Array.isArray(reply) && reply[0] === 'message') return void this.messages.push(reply[2])
    const { world, name } = this.host
    const resolve = this.#pending.shift()
    if (resolve === undefined) throw new Violation('Replies', `${name} gets a reply to no command: ${show(reply)}`)
    this.isLoading = reply instanceof Failure && reply.text.startsWith('LOADING')
    if (reply instanceof Failure) {
      const isOverLimit = world.options.limits !== undefined && OVER_LIMIT.test(reply.text)
      if (!isOverLimit && !EXPECTED.some((start) => reply.text.startsWith(start)))
        throw new Violation('Replies', `${name} gets ${reply.text}`)
      world.counters.add(`Redis error ${reply.text.split(' ')[0]}`)
    }
    resolve(reply)
  }
}

/** Formats a reply for messages. */
export function show(reply: Reply | undefined): string {
  return JSON.stringify(reply)
}

export function encode(command: RedisCommand): string {
  return `*${command.length}\r\n${command.map((word) => `$${String(word).length}\r\n${word}\r\n`).join('')}`
}

/** Reads the complete reply that begins at `at`. */
export function decode(text: string, at: number): Reply {
  const lineEnd = text.indexOf('\r\n', at)
  const kind = text[at]
  const line = text.slice(at + 1, lineEnd)
  if (kind === '+') return line
  if (kind === '-') return new Failure(line)
  const number = Number(line)
  if (kind === ':') return number
  if (number < 0) return null
  let next = lineEnd + 2
  if (kind === '$') return text.slice(next, next + number)
  return Array.from({ length: number }, () => {
    const start = next
    next = endOf(text, start)
    return decode(text, start)
  })
}
