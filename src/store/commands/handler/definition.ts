import type { Code } from '../../encoding/commands.ts'
import type { KeyEvent } from '../../keyspace/events.ts'
import { type Arguments, ReplyError, SYNTAX } from './arguments.ts'
import type { CommandContext, CommandInput } from './command-context.ts'
import type { BoundArguments, KeySpec } from './key-specs.ts'

/** How a command blocks at the Redis port. Its handler never blocks: it replies with what is there. */
export type Blocking =
  | {
      readonly type: 'list' | 'zset'
      /** The position of the timeout in seconds; negative counts from the end. */
      readonly timeoutAt: number
      /** The command waits only for its first key. */
      readonly isOnFirstKey?: boolean
    }
  /** The command blocks with the option `BLOCK`. With `hasGroup`, it reads as a consumer of the `GROUP`. */
  | { readonly type: 'stream'; readonly hasGroup: boolean }

/** Describes a command whose elements exist only in its reply afterwards, so that the port can put them back. */
export interface Pop {
  /** An end of a list, the end that an `argument` names, or a sorted set, whose reply includes the `scores`. */
  readonly from: 'LEFT' | 'RIGHT' | 'argument' | 'scores'
  /** The reply begins with the key that had the elements. */
  readonly namesKey: boolean
}

/** The declaration of a Redis data command. Everything that the project knows about the command is here. */
export interface Declaration {
  /**
   * - `arity`: the number of arguments, including the name of the command or subcommand; -N means at least N.
   * - `keys`: see key-specs.ts.
   * - `flags`, separated by spaces: `readonly` or `write`, and `denyoom`, `fast` and `no_multi`, as in Redis. Also
   *   `internal` if Redis clients and scripts cannot call the command, `filtered` if it omits the keys that a user may
   *   not read, and `deletes` if it only removes data and has a short reply, so that no allowance applies to it.
   */
  readonly spec: readonly [arity: number, keys: KeySpec, flags: string]
  /** These texts are only shown, never parsed. */
  readonly help: readonly [syntax: string, summary: string]
  /**
   * Required with the flag `write`: the keyspace event of each key that the handler puts or saves, unless it names
   * another one there. A key that it removes, or saves without elements, gets `del`.
   */
  readonly event?: KeyEvent
  /** The format that introduced the command. Below it, the command is unknown, as it is to older binaries. */
  readonly since?: number
  readonly blocks?: Blocking
  readonly pops?: Pop
  /** The handler may call `CommandContext.drawTime`. */
  readonly drawsTime?: boolean
  /** Restricts the flag `deletes` to some calls, because the others can cost more than writing their data did. */
  readonly deletesIf?: (call: Arguments) => boolean
  /** Whether the keys that a call writes count as keyspace hits or misses. Keys that it only reads always do. */
  readonly countsHitsIf?: (call: Arguments) => boolean
  /** Without optional arguments, the Redis port sends this compact opcode instead, which is faster. */
  readonly opcode?: typeof Code.get | typeof Code.put | typeof Code.delete
  /** Runs the command and writes its reply. A {@link ReplyError} rolls its changes back, and becomes the reply. */
  readonly run: (context: CommandContext) => void
}

/** Declarations by lower-case name; `container|name` for a subcommand. */
export type Declarations = { readonly [name: string]: Declaration }

/** A definition in the command table: see {@link Declaration}. */
export class CommandDefinition {
  readonly name: string
  /** The command of which this is a subcommand; null if it is none. */
  readonly container: string | null
  /** The section of the help, as Redis names it. */
  readonly group: string
  readonly arity: number
  readonly keys: KeySpec
  readonly flags: readonly string[]
  readonly syntax: string
  readonly summary: string
  readonly event: Declaration['event']
  readonly since: number
  readonly blocks: Blocking | null
  readonly pops: Pop | null
  readonly drawsTime: boolean
  readonly opcode: Declaration['opcode']
  readonly run: Declaration['run']
  readonly isWrite: boolean
  readonly isFiltered: boolean
  readonly onlyDeletes: boolean
  readonly deletesIf: Declaration['deletesIf']
  readonly countsHitsIf: Declaration['countsHitsIf']

  constructor(name: string, group: string, declaration: Declaration) {
    const { spec, help, since = 0, blocks, pops, deletesIf, countsHitsIf, opcode, run } = declaration
    this.name = name
    this.container = name.includes('|') ? name.slice(0, name.indexOf('|')) : null
    this.group = group
    this.arity = spec[0]
    this.keys = spec[1]
    this.flags = spec[2].split(' ')
    this.syntax = help[0]
    this.summary = help[1]
    this.event = declaration.event
    this.since = since
    this.blocks = blocks ?? null
    this.pops = pops ?? null
    this.drawsTime = declaration.drawsTime ?? false
    this.deletesIf = deletesIf
    this.countsHitsIf = countsHitsIf
    this.opcode = opcode
    this.run = run
    this.isWrite = this.flags.includes('write')
    this.isFiltered = this.flags.includes('filtered')
    this.onlyDeletes = this.flags.includes('deletes')
  }

  /**
   * Separates the keys of a call from its other arguments. Throws a {@link ReplyError} if the keys cannot be located.
   * @param call as many arguments as the command takes, starting with the name of the command or subcommand
   */
  bind(call: Arguments, database: number): BoundArguments {
    const bound = this.keys.bind(call, database)
    // A number of keys may claim required arguments as keys.
    if (!this.accepts(bound.keys.length, bound.args.length)) throw new ReplyError(SYNTAX)
    return bound
  }

  /** Whether a call with these bound arguments may change anything. */
  changes({ keys }: BoundArguments): boolean {
    return this.isWrite && (this.keys.all === 'writes' || keys.some((_, at) => this.keys.isWritten(at, keys.length)))
  }

  /** Whether the handler can run with so many bound keys and other arguments. Any client can send any numbers. */
  accepts(keys: number, args: number): boolean {
    const { min, max, range } = this.keys
    const [first, last] = range
    // A handler may get more keys than its call has, such as the destination of `MOVE`.
    const named = first > 0 && last > 0 ? last - first + 1 : min
    const needed = Math.abs(this.arity) - 1 - named
    return keys >= min && keys <= max && (this.arity > 0 ? args === needed : args >= needed)
  }
}

/** A call of a data command, from an item of the log or from a script. */
export interface DataCommand extends CommandInput {
  readonly definition: CommandDefinition
}

/** Whether a command with this arity accepts `count` arguments, including its name. */
export function takes({ arity }: { readonly arity: number }, count: number): boolean {
  return arity > 0 ? count === arity : count >= -arity
}

/** Parses the timeout of a blocking pop or move, and returns it in ms; 0 for none. */
export function timeoutOf(call: Arguments, timeoutAt: number): number {
  const text = call.text(timeoutAt < 0 ? call.args.length + timeoutAt : timeoutAt)
  const seconds = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i.test(text) ? Number(text) : Number.NaN
  if (!(Math.abs(seconds) < 2 ** 53 / 1000)) throw new ReplyError('ERR timeout is not a float or out of range')
  if (seconds < 0) throw new ReplyError('ERR timeout is negative')
  return Math.ceil(1000 * seconds)
}
