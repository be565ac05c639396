import { latin1 } from '../../../consensus/execution/bytes.ts'
import type { Timer } from '../../../consensus/runtime.ts'
import { collectionCommand } from '../../../store/collection-command.ts'
import { type CommandResult, ResultOutcome } from '../../../store/command-results.ts'
import type { CommandGroup, RedisCall, RedisCommand } from '../call.ts'
import { notDone } from '../errors.ts'
import { checkKeys } from '../permission.ts'
import { type Plan, RedisError, refused, replying, SYNTAX } from '../plan.ts'
import { type RespWriter, textsOf } from '../reply.ts'
import { row } from '../table.ts'
import type { Awaited, BlockedClient, Woken } from '../waiting.ts'
import { ELEMENT_BUDGET, keysAt, optionAt, planOf } from './collections.ts'

/** The maximum delay of a timer. */
const MAX_TIMER_MS = 2 ** 31 - 1

/** Builds the table entry of a blocking command. */
function waiting(line: string, summary: string, rules: Waiting): RedisCommand {
  const command = row(line, summary, 'write', (call) => blocking(command, call, rules))
  return { ...command, keysAt: (call) => keysAt(command, call) }
}

function readingOn(line: string, summary: string, flags: string): RedisCommand {
  const command = row(line, summary, flags, (call) => blockingRead(command, call))
  return { ...command, keysAt: (call) => keysAt(command, call) }
}

/** The blocking commands. */
export const BLOCKING: readonly CommandGroup[] = [
  {
    name: 'list',
    commands: [
      waiting('blpop key [key …] timeout', 'Blocking variant of LPOP.', { type: 'list', timeoutAt: -1 }),
      waiting('brpop key [key …] timeout', 'Blocking variant of RPOP.', { type: 'list', timeoutAt: -1 }),
      waiting('blmove key new-key LEFT|RIGHT LEFT|RIGHT timeout', 'Blocking variant of LMOVE.', {
        type: 'list',
        timeoutAt: -1,
        isOfFirst: true,
      }),
      waiting('brpoplpush key new-key timeout', 'Legacy form of BLMOVE.', {
        type: 'list',
        timeoutAt: -1,
        isOfFirst: true,
      }),
      waiting('blmpop timeout numkeys key [key …] LEFT|RIGHT [COUNT count]', 'Blocking variant of LMPOP.', {
        type: 'list',
        timeoutAt: 1,
      }),
    ],
  },
  {
    name: 'sorted-set',
    commands: [
      waiting('bzpopmin key [key …] timeout', 'Blocking variant of ZPOPMIN.', { type: 'zset', timeoutAt: -1 }),
      waiting('bzpopmax key [key …] timeout', 'Blocking variant of ZPOPMAX.', { type: 'zset', timeoutAt: -1 }),
      waiting('bzmpop timeout numkeys key [key …] MIN|MAX [COUNT count]', 'Blocking variant of ZMPOP.', {
        type: 'zset',
        timeoutAt: 1,
      }),
    ],
  },
  {
    name: 'stream',
    commands: [
      readingOn(
        'xread [COUNT count] [BLOCK milliseconds] STREAMS key [key …] id [id …]',
        'Reads the entries after the given IDs.',
        'readonly',
      ),
      readingOn(
        'xreadgroup GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key …] id [id …]',
        'Reads entries as a consumer of a group.',
        'write',
      ),
    ],
  },
]

/** How a command blocks. */
interface Waiting {
  readonly type: Awaited
  /** The position of the timeout argument, in seconds; negative counts from the end. */
  readonly timeoutAt: number
  /** The command blocks only on its first key. */
  readonly isOfFirst?: boolean
}

/** Plans a blocking pop or move. In transactions and scripts it does not block. */
function blocking(
  command: RedisCommand,
  call: RedisCall,
  { type, timeoutAt, isOfFirst = false }: Waiting,
): Plan | null {
  const { operations, reads, budget, reply, isPop = false } = planOf(command, call, { budget: ELEMENT_BUDGET })
  const timeoutMs = timeoutOf(call, timeoutAt < 0 ? call.count + timeoutAt : timeoutAt)
  if (call.isQueued) return { operations, reads, budget, reply }
  // The client is enqueued only after its earlier commands have completed, so that it sees their writes.
  if (!call.isFirst) return null
  const positions = keysAt(command, call)
  const last = positions.at(-1) as number
  // Errors in the arguments after the keys are reported before blocking.
  const isSide = (at: number) => (type === 'list' ? /^(LEFT|RIGHT)$/ : /^(MIN|MAX)$/).test(call.word(at))
  if (command.name === 'blmove' && !(isSide(last + 1) && isSide(last + 2))) throw new RedisError(SYNTAX)
  if (timeoutAt === 1) {
    const hasCount = call.count === last + 4 && call.word(last + 2) === 'COUNT'
    if (!isSide(last + 1) || !(hasCount || call.count === last + 2)) throw new RedisError(SYNTAX)
    if (hasCount) call.number(last + 3, 1, Infinity, 'ERR count should be greater than 0')
  }
  const keys = positions.map((at) => call.key(at))
  // Idle workers get here thousands of times a second: an object spread would add 10% to their time.
  const attempt = { operations, reads, budget, reply, isPop }
  return new Wait(call, attempt, isOfFirst ? keys.slice(0, 1) : keys, type, timeoutMs).plan
}

/** Plans `XREAD` and `XREADGROUP`, which block with the option `BLOCK`. */
function blockingRead(command: RedisCommand, call: RedisCall): Plan | null {
  const positions = keysAt(command, call)
  const at = optionAt(call, 'BLOCK')
  const attempt = planOf(command, call)
  if (at < 0 || call.isQueued) return attempt
  const timeoutMs = call.number(at + 1, -Infinity, Infinity, 'ERR timeout is not an integer or out of range')
  if (timeoutMs < 0) throw new RedisError('ERR timeout is negative')
  // A client must not hold a position in a queue before its command can be sent.
  if (!call.isFirst) return null
  const keys = positions.map((position) => call.key(position))
  if (command.name === 'xreadgroup') {
    const group = call.args[optionAt(call, 'GROUP') + 1] as Buffer
    return new Wait(call, attempt, keys, 'stream', timeoutMs, latin1(group)).plan
  }
  const wait = (plan: Plan) => new Wait(call, plan, keys, 'stream', timeoutMs).plan
  const isOpen = (position: number) => call.word(position + positions.length) === '$'
  if (!positions.some(isOpen)) return wait(attempt)
  // Resolve `$` to the current last entry.
  const last = collectionCommand('xlast', keys, [], 2)
  const more = (_: Uint8Array, [result]: readonly CommandResult[]) => {
    const ids = result?.outcome === ResultOutcome.done ? textsOf(result.value) : []
    if (ids.length < positions.length) return null
    const args = [...call.args]
    for (const [i, position] of positions.entries())
      if (isOpen(position)) args[position + positions.length] = ids[i] as Buffer
    return wait(planOf(command, call, { given: args }))
  }
  return { ...attempt, operations: [last], isAlone: true, more }
}

function timeoutOf(call: RedisCall, at: number): number {
  const seconds = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i.test(call.text(at)) ? Number(call.text(at)) : Number.NaN
  if (!(Math.abs(seconds) < 2 ** 53 / 1000)) throw new RedisError('ERR timeout is not a float or out of range')
  if (seconds < 0) throw new RedisError('ERR timeout is negative')
  return Math.ceil(1000 * seconds)
}

/** A blocked command: a sequence of plans that alternate between waiting and retrying, until there is a reply. */
class Wait implements BlockedClient {
  readonly keys: readonly Uint8Array[]
  readonly type: Awaited
  readonly group: string | undefined
  isInFlight = false
  seen = ''
  readonly #call: RedisCall
  readonly #attempt: Plan
  #timer: Timer | undefined
  #isFinished = false
  #hasWaited = false
  #why: Woken = 'ask'
  #done: (() => void) | null = null

  constructor(
    call: RedisCall,
    attempt: Plan,
    keys: readonly Uint8Array[],
    type: Awaited,
    timeoutMs: number,
    group?: string,
  ) {
    checkKeys(attempt, call.session)
    this.#call = call
    this.#attempt = attempt
    this.keys = keys.length === 1 ? keys : [...new Map(keys.map((key) => [latin1(key), key])).values()]
    this.type = type
    this.group = group
    if (timeoutMs > 0) this.#timer = call.port.runtime.after(Math.min(timeoutMs, MAX_TIMER_MS), () => this.#end())
  }

  /** If no key exists, the first attempt is skipped, so most blocked clients never write to the log. */
  get plan(): Plan {
    const { port, session } = this.#call
    port.waiters.enter(this)
    session.endWait = (why) => this.woken(why)
    if (session.hasEnded) this.woken('gone')
    const isThere = this.type === 'stream' || this.keys.some((key) => port.replica.keys?.has(key) !== false)
    return isThere ? this.#attempting : this.#waiting
  }

  woken(why: Woken): void {
    const done = this.#done
    this.#done = null
    this.#why = why
    // The command is in flight, and must not block again.
    if (done === null) this.#isFinished = true
    if (why !== 'ask' || done === null) this.#leave()
    done?.()
  }

  get #attempting(): Plan {
    return {
      ...this.#attempt,
      isAlone: true,
      failed: () => this.#leave(),
      more: (bytes, [result]) => {
        // A blocked client that has ended its side gets no reply, as in Redis: it has most likely closed the socket.
        if (this.#hasWaited && this.#why === 'gone' && this.#attempt.isPop) {
          this.#call.port.putBacks.add(this.#attempt.operations[0] as Uint8Array, bytes)
          return this.#ending
        }
        const head = result?.outcome === ResultOutcome.done ? headOf(result.value) : ''
        const isRefused = this.#hasWaited && this.type === 'stream' && head.startsWith('-')
        // `XREAD` keeps waiting for a stream, even if the key holds another type in the meantime.
        const isEmpty = /^(\*-1|\$-1|_)/.test(head) || (isRefused && this.#attempt.reads)
        if (isEmpty && !this.#isFinished) return this.#waiting
        this.#leave()
        if (isEmpty && this.#why !== 'ask') return this.#ending
        return isRefused && !this.#isStream ? refused('UNBLOCKED the stream key no longer exists') : null
      },
    }
  }

  get #ending(): Plan {
    return { ...replying((out) => this.#reply(out)), isAlone: true }
  }

  get #waiting(): Plan {
    const { port, session } = this.#call
    return {
      operations: [],
      reads: true,
      budget: 0,
      reply: (out) => this.#reply(out),
      isAlone: true,
      wait: (done) => {
        // The wait ended before this plan was submitted.
        if (this.#isFinished) return port.runtime.soon(done)
        this.#done = done
        this.#hasWaited = true
        // Without a quorum no data can arrive, so the client is disconnected and can try another replica.
        port.listeners.add(this, () => session.wire.leave())
        port.waiters.wait(this)
      },
      next: () => {
        port.listeners.delete(this)
        return this.#why === 'ask' ? this.#attempting : null
      },
    }
  }

  get #isStream(): boolean {
    const { replica } = this.#call.port
    return this.keys.every((key) => replica.keys?.typeOf(key) === 'stream')
  }

  #reply(out: RespWriter): void {
    const why = this.#why
    if (typeof why === 'object') out.error(notDone(why))
    // Redis sends no further replies either.
    else if (why === 'gone') this.#call.session.isClosing = true
    else if (why === 'unblocked') out.error('UNBLOCKED client unblocked via CLIENT UNBLOCK')
    else if (this.type === 'list' && /^b(lmove|rpoplpush)$/.test(this.#call.word(0).toLowerCase())) out.nothing()
    else out.noArray()
  }

  #end(): void {
    this.#isFinished = true
    if (!this.isInFlight) this.#call.port.waiters.end(this)
  }

  #leave(): void {
    const { port, session } = this.#call
    this.#timer?.cancel()
    session.endWait = null
    port.listeners.delete(this)
    port.waiters.leave(this)
  }
}

function headOf(value: Uint8Array): string {
  return Buffer.from(value.subarray(0, 3)).toString('latin1')
}
