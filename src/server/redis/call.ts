import type { Subscribers } from '../../consensus/node/subscribers.ts'
import type { Runtime } from '../../consensus/runtime.ts'
import { storedKey } from '../../store/databases.ts'
import { effortOf } from '../../store/glob.ts'
import type { StoreRequests } from '../../store/requests.ts'
import type { Accounts, Principal } from '../auth/accounts.ts'
import type { Channels, Kind } from './channels.ts'
import { type Args, MAX_NAME_BYTES } from './parser.ts'
import { NO_INTEGER, type Plan, Refusal } from './plan.ts'
import type { PutBacks } from './put-backs.ts'
import type { Reply } from './reply.ts'
import type { KnownScripts } from './scripts.ts'
import type { Session } from './session.ts'
import type { Waiters } from './waiting.ts'

/** What a command does; `null` if that is not known before what came earlier has been answered. */
export type Run = (call: Call) => Plan | null

/** What a command may do, as `COMMAND` names it. */
export type Flag = 'readonly' | 'write' | 'fast' | 'denyoom' | 'pubsub' | 'no_auth' | 'no_multi'

/** One row of the table. */
export interface Command {
  /** In lower case; of a subcommand `container|name`. */
  readonly name: string
  /** The arguments, as the help shows them. */
  readonly syntax: string
  readonly summary: string
  readonly flags: readonly Flag[]
  /** The number of arguments with the name (two words for a subcommand); negative: at least so many. */
  readonly arity: number
  /** Which arguments are keys: the first, the last (negative from the end) and the step; 0, 0, 0 for none. */
  readonly keys: readonly [first: number, last: number, step: number]
  /** Where they stand, if that depends on the arguments. */
  readonly keysAt?: (call: Call) => readonly number[]
  readonly run: Run
  /** By name, in lower case. */
  readonly subcommands: ReadonlyMap<string, Command>
}

/** Commands that the help shows together. */
export interface CommandGroup {
  readonly name: string
  readonly commands: readonly Command[]
}

/** All commands, by name. */
export interface Table {
  readonly commands: readonly Command[]
  /** The command that the arguments begin with, or its subcommand. Throws a `Refusal` in the words of Redis. */
  find(args: Args): Command
  /** By its name as `COMMAND` writes it, `container|name` included; undefined if there is none. */
  named(name: string): Command | undefined
  /** The name of the group that a command belongs to. */
  groupOf(command: Command): string
}

/** What all connections of a Redis port share. */
export interface Port {
  readonly replica: StoreRequests
  readonly runtime: Runtime
  readonly accounts: Accounts
  readonly table: Table
  /** Of the clients that are connected. */
  readonly sessions: ReadonlySet<Session>
  readonly channels: Channels
  readonly listeners: Subscribers
  readonly scripts: KnownScripts
  readonly waiters: Waiters
  readonly putBacks: PutBacks
  /** The ids of the other members whose Redis ports are known. */
  readonly others: readonly number[]
  /** The id of a replica that takes writes, or else is ready: this one if it does; null if none is known. */
  readonly master: number | null
  /** Where the client reaches the Redis port of this replica or of one of the {@link others}: `HOST:PORT`. */
  addressOf(id: number, session: Session): string
  /** By which names clients have asked for a master. */
  readonly masterNames: Set<string>
  readonly host: string
  readonly port: number
  readonly counts: Counts
  /** What clients have set by `CONFIG SET`. */
  readonly settings: Map<string, string>
  /** With more memory in use, nothing is added for clients of this port; 0 for no limit. */
  memoryLimit: number
  /** From now on the client is this one, or nobody again. */
  admitted(session: Session, principal: Principal): void
  /** Sends a message to the subscribers at all replicas; returns how many there are here. */
  publish(kind: 'channels' | 'shardChannels', channel: Buffer, message: Buffer): number
  /** Answers when all replicas that can be reached have said who listens there. */
  ask(question: Question, reply: (counted: ReadonlyMap<string, number>, out: Reply) => void): Plan
}

/** How many clients listen to each name; to all names that somebody listens to if there are none. */
export interface Question {
  readonly kind: Kind
  readonly names: readonly string[] | null
}

/** Since the server has started. */
export interface Counts {
  connections: number
  /** Beyond the limit. */
  refused: number
  commands: number
  readonly sinceMs: number
}

/** So no name takes more than some 100,000 steps to compare. */
const MAX_EFFORT = 128

const LEAST = -(2n ** 63n)
const MOST = 2n ** 63n - 1n

/** Where a command stands. */
export interface Context {
  readonly session: Session
  readonly port: Port
  /** Everything before it has been answered. */
  readonly isFirst: boolean
  /** It stood between `MULTI` and `EXEC`. */
  readonly isQueued: boolean
  /** Ms since 1970. In a script, which runs at every replica, it is that of the script; otherwise absent. */
  readonly nowMs?: number
}

/** One command of a client. */
export class Call {
  /** The first one is its name; of a subcommand, that of the subcommand. */
  readonly args: Args
  readonly session: Session
  readonly port: Port
  readonly isFirst: boolean
  readonly isQueued: boolean
  #nowMs: number | undefined

  constructor(args: Args, { session, port, isFirst, isQueued, nowMs }: Context) {
    this.args = args
    this.session = session
    this.port = port
    this.isFirst = isFirst
    this.isQueued = isQueued
    this.#nowMs = nowMs
  }

  /** Ms since 1970. */
  get nowMs(): number {
    this.#nowMs ??= this.port.runtime.wall()
    return this.#nowMs
  }

  get count(): number {
    return this.args.length
  }

  bytes(at: number): Buffer {
    return this.args[at] as Buffer
  }

  /** The key of the store that the argument names in the database of the client. */
  key(at: number): Uint8Array {
    return storedKey(this.session.database, this.bytes(at))
  }

  /** The name of a channel, or of something else that is compared with patterns. */
  name(at: number): Buffer {
    const bytes = this.bytes(at)
    if (bytes.length <= MAX_NAME_BYTES) return bytes
    throw new Refusal(`ERR pattern or name too long: must be at most ${MAX_NAME_BYTES} bytes`)
  }

  pattern(at: number): Buffer {
    const bytes = this.name(at)
    if (effortOf(bytes) <= MAX_EFFORT) return bytes
    throw new Refusal(`ERR pattern too complex: must have at most ${MAX_EFFORT} bytes from its first * to its last`)
  }

  text(at: number): string {
    return this.bytes(at).toString()
  }

  /** The argument as the name of an option; empty if there is none. */
  word(at: number): string {
    return this.args[at]?.toString('latin1').toUpperCase() ?? ''
  }

  /** A whole number of 64 bits, written as Redis writes it. */
  integer(at: number, problem = NO_INTEGER): bigint {
    const text = this.args[at]?.toString('latin1') ?? ''
    if (text.length <= 20 && /^(0|-?[1-9]\d*)$/.test(text)) {
      const number = BigInt(text)
      if (number >= LEAST && number <= MOST) return number
    }
    throw new Refusal(problem)
  }

  /** The same for a number that is small by nature. */
  number(at: number, least: number, most: number, problem = NO_INTEGER): number {
    const number = Number(this.integer(at, problem))
    if (number < least || number > most) throw new Refusal(problem)
    return number
  }
}
