import { createHash } from 'node:crypto'
import { EpaxosError, isOutOfMemory } from '../../consensus/errors.ts'
import { MAX_VALUE_BYTES } from '../../store/commands.ts'
import { shownKey } from '../../store/databases.ts'
import { ScriptAbort } from '../../store/lua/memory.ts'
import { MAY_RUN } from '../../store/lua/prelude.ts'
import { AllowanceExceeded, meter } from '../../store/meter.ts'
import { mayDo } from '../../store/permission.ts'
import { takes } from '../../store/redis/row.ts'
import { ALL_ROLES } from '../../store/roles.ts'
import type { AppliedCommand, FoundScript, ScriptResult, ScriptRunner } from '../../store/script.ts'
import { type SentScript } from '../../store/script-command.ts'
import type { Principal } from '../auth/accounts.ts'
import { type Port, RedisCall, type RedisCommand } from './call.ts'
import { BITS } from './commands/bits.ts'
import { TABLE } from './commands/index.ts'
import { KEYS } from './commands/keys.ts'
import { STRINGS } from './commands/strings.ts'
import { NO_TIME } from './errors.ts'
import { refusalOf } from './execute.ts'
import { commandOf, write } from './group.ts'
import { lua } from './lua.ts'
import { checkRun, Forbidden } from './permission.ts'
import { asOne, type Plan, RedisError, replying, replyOf } from './plan.ts'
import { type RespVersion, RespWriter } from './reply.ts'
import { type ScriptMessage, withMessages } from './script-messages.ts'
import { RedisSession } from './session.ts'

/** The estimated cost of a command called by a script, in ns, in addition to its steps. */
const CALL_WORK = 8000

/** These commands cost far more than their size suggests: they scan all keys, or take quadratic time. */
const LONG: ReadonlySet<string> = new Set(['flushall', 'flushdb', 'lcs'])
const PUBLISHING: readonly string[] = ['publish', 'spublish']

/** The commands that scripts may call: they depend on no replica-local state. */
const ALLOWED: ReadonlySet<RedisCommand> = new Set([
  ...[
    STRINGS,
    BITS,
    KEYS,
    { commands: TABLE.commands.filter((one) => one.data !== null || [...one.subcommands.values()][0]?.data) },
  ]
    .flatMap(({ commands }) => commands)
    .filter(({ name }) => !LONG.has(name))
    .flatMap((command) => [command, ...command.subcommands.values()]),
  ...['ping', 'echo', 'select', 'time', 'scan', 'keys', 'dbsize', ...PUBLISHING].map(
    (name) => TABLE.named(name) as RedisCommand,
  ),
])
const TRY_AGAIN = '-TRYAGAIN '
const NO_WIRE = { push() {}, close() {}, leave() {} }

const NO_ACCESS =
  "ERR The user executing the script can't access at least one of the keys mentioned in the command arguments"

/**
 * Runs scripts for the key-value store. Scripts call the port's command implementations, so these must behave
 * identically on all replicas.
 */
export class RedisScripts implements ScriptRunner {
  readonly #out = new RespWriter({ isReplicated: true })

  nameOf(text: Uint8Array): Uint8Array {
    return createHash('sha1').update(text).digest()
  }

  run(script: FoundScript, apply: (command: Uint8Array) => AppliedCommand): ScriptResult {
    const commands = new ScriptCommands(script, apply, this.#out)
    const { reply, isAborted } = lua().run({
      ...script,
      keys: script.keys.map((key) => shownKey(script.database, key) ?? key),
      call: (args, version) =>
        commands.call(
          args.map((arg) => Buffer.from(arg.buffer, arg.byteOffset, arg.length)),
          version as RespVersion,
        ),
    })
    const { messages, lacksTime } = commands
    return { reply: isAborted ? reply : withMessages(messages, reply), isAborted, lacksTime }
  }
}

/** The commands of one script. */
class ScriptCommands {
  /** The published messages. Every replica runs the script, but only the client's replica sends them. */
  readonly messages: ScriptMessage[] = []
  /** See {@link ScriptResult.lacksTime}. */
  lacksTime = false
  readonly #script: SentScript
  readonly #apply: (command: Uint8Array) => AppliedCommand
  readonly #out: RespWriter
  readonly #session: RedisSession
  readonly #port = {
    publish: (kind: ScriptMessage['kind'], channel: Buffer, message: Buffer) => {
      this.messages.push({ kind, channel: Buffer.from(channel), message: Buffer.from(message) })
      return 0
    },
  } as unknown as Port

  constructor(script: SentScript, apply: (command: Uint8Array) => AppliedCommand, out: RespWriter) {
    this.#script = script
    this.#apply = apply
    this.#out = out
    this.#session = new RedisSession(0, '', NO_WIRE, { roles: script.roles ?? ALL_ROLES } as Principal)
    this.#session.database = script.database
  }

  /** @param args valid during the call */
  call(args: Buffer[], version: RespVersion): Uint8Array {
    meter.spend(CALL_WORK)
    const out = this.#out
    out.version = this.#session.version = version
    try {
      if (args[0]?.length === MAY_RUN.length && args[0].toString() === MAY_RUN)
        out.integer(this.#mayRun(args.slice(1)) ? 1 : 0)
      else this.#do(asOne(this.#planOf(args)))
    } catch (error) {
      if (error instanceof Failure) throw error.cause
      // Turning this into a script error would make the replies differ between replicas.
      if (isOutOfMemory(error) || error instanceof AllowanceExceeded) throw error
      replyOf(refusalOf(error), [], out)
    }
    const reply = out.take()
    // Scripts do not expect the agreed time to be unavailable. The client will retry, so this attempt is rolled back.
    if (this.#script.nowMs === null && reply.toString('latin1', 0, TRY_AGAIN.length) === TRY_AGAIN) {
      this.lacksTime = true
      throw new ScriptAbort(reply)
    }
    return reply
  }

  /** Runs a plan, and writes its reply. */
  #do(first: Plan): void {
    for (let plan: Plan | null = first; plan !== null; ) {
      const command = commandOf(plan)
      if (command === undefined) {
        replyOf(plan, [], this.#out)
        break
      }
      if (!this.#mayDo(plan, command)) throw new RedisError(NO_ACCESS)
      const applied = this.#applied(command)
      plan = write(plan, applied.result, this.#out)
    }
  }

  /**
   * Store failures, such as running out of memory, depend on the machine. If one became a script error, the replicas
   * would diverge.
   */
  #applied(command: Uint8Array): AppliedCommand {
    try {
      return this.#apply(command)
    } catch (error) {
      throw error instanceof EpaxosError ? error : new Failure('', { cause: error })
    }
  }

  /** Checks the script's roles against a command, including keys that the script did not declare. */
  #mayDo(plan: Plan, command: Uint8Array): boolean {
    const { roles } = this.#script
    return roles === null || plan.isFiltered === true || mayDo(roles, command, 0, command.length, null)
  }

  /** Whether the user of the script may run a command: `redis.acl_check_cmd`. */
  #mayRun(args: Buffer[]): boolean {
    const session = this.#session
    const { database } = session
    try {
      checkRun(find(args, 'ERR Invalid command passed to redis.acl_check_cmd()'), session)
      const plan = asOne(this.#planOf(args))
      const command = commandOf(plan)
      return command === undefined || this.#mayDo(plan, command)
    } catch (error) {
      if (!(error instanceof RedisError) || error.message.startsWith('ERR Invalid command')) throw error
      return !(error instanceof Forbidden)
    } finally {
      session.database = database
    }
  }

  #planOf(args: Buffer[]): Plan {
    const command = find(args, 'ERR Unknown Redis command called from script')
    const { name, flags } = command
    const { isReadOnly, nowMs } = this.#script
    if (!ALLOWED.has(command)) throw new RedisError('ERR This Redis command is not allowed from script')
    if (!takes(command, args.length)) throw new RedisError('ERR Wrong number of args calling Redis command from script')
    if (args.some(({ length }) => length > MAX_VALUE_BYTES)) {
      throw new RedisError(`ERR argument too large: must be at most ${MAX_VALUE_BYTES} bytes`)
    }
    if (isReadOnly && (flags.includes('write') || PUBLISHING.includes(name))) {
      throw new RedisError('ERR Write commands are not allowed from read-only scripts.')
    }
    if (name === 'time') return timePlan(nowMs)
    const own = name.includes('|') ? args.slice(1) : args
    const context = { session: this.#session, port: this.#port, isFirst: true, isQueued: true, nowMs: nowMs ?? 0 }
    const plan = command.run(new RedisCall(own, context))
    if (plan === null) throw new RedisError('ERR This Redis command is not allowed from script')
    return plan
  }
}

/** Wraps a failure of the store itself, as opposed to an error of the command. */
class Failure extends Error {}

function find(args: Buffer[], problem: string): RedisCommand {
  try {
    return TABLE.find(args)
  } catch (error) {
    throw error instanceof RedisError ? new RedisError(problem) : error
  }
}

/** Replies with the script's time, never the local clock. */
function timePlan(nowMs: number | null): Plan {
  if (nowMs === null) throw new RedisError(NO_TIME)
  return replying((out) => out.texts([`${Math.floor(nowMs / 1000)}`, `${(nowMs % 1000) * 1000}`]))
}
