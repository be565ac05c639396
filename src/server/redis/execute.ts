import { EpaxosError } from '../../consensus/errors.ts'
import { Call, type Command, type Context, type Port } from './call.ts'
import { type Args, COST_BYTES, MAX_COMMAND_BYTES, MAX_KEPT_ARGUMENTS } from './parser.ts'
import { checkKeys, checkRun } from './permission.ts'
import { answer, asOne, type Plan, Refusal, refused } from './plan.ts'
import { errorText } from './refusals.ts'
import { takes } from './table.ts'

/** These are done at once between `MULTI` and `EXEC`; all others wait for `EXEC`. */
const AT_ONCE: ReadonlySet<string> = new Set(['exec', 'discard', 'multi', 'watch', 'quit', 'reset'])

/** In version 2 a client that listens may do this and nothing else, besides listening. */
const WHILE_LISTENING: ReadonlySet<string> = new Set(['ping', 'quit', 'reset'])

const QUEUED: Plan = answer((out) => out.status('QUEUED'))

/** The memory that the commands between `MULTI` and `EXEC` take at most. */
const MAX_QUEUED_BYTES = 16 << 20
const TOO_LONG = `ERR command too large: the limit is ${MAX_COMMAND_BYTES} bytes and ${MAX_KEPT_ARGUMENTS} arguments`
const TOO_MANY = `ERR transaction too large: queued commands must use at most ${MAX_QUEUED_BYTES} bytes of memory`

export const NO_MEMORY = "OOM command not allowed when used memory > 'maxmemory'."

/**
 * What a command does; null if that is not known before everything before it has been answered. Whatever was sent,
 * there is an answer.
 * @param isTooLong only its first arguments are there
 */
export function planOf(args: Args, isTooLong: boolean, context: Context): Plan | null {
  const { session, port } = context
  const { queue } = session
  port.counts.commands++
  try {
    if (isWebPage(args)) {
      session.isOver = true
      return refused('ERR HTTP is not supported on the Redis port')
    }
    // Not even its name is there.
    if (args.length === 0) throw new Refusal(TOO_LONG)
    const command = port.table.find(args)
    session.lastCommand = command.name
    if (isTooLong) throw new Refusal(TOO_LONG)
    check(command, args, context)
    if (queue === null || AT_ONCE.has(command.name)) {
      const plan = run(command, args, context)
      return plan === null ? null : asOne(plan)
    }
    if (command.flags.includes('no_multi')) throw new Refusal('ERR Command not allowed inside a transaction')
    queue.bytes += args.reduce((sum, { length }) => sum + length + COST_BYTES, COST_BYTES)
    if (queue.bytes > MAX_QUEUED_BYTES) throw new Refusal(TOO_MANY)
    // The bytes around them would be kept, too.
    queue.commands.push(args.map((arg) => Buffer.from(arg)))
    return QUEUED
  } catch (error) {
    if (queue !== null) queue.isBroken = true
    return refusalOf(error)
  }
}

/** What a command does now. Throws what is wrong with its arguments. */
export function run(command: Command, args: Args, context: Context): Plan | null {
  const own = command.name.includes('|') ? args.slice(1) : args
  const plan = command.run(new Call(own, context))
  if (plan !== null) checkKeys(plan, context.session)
  return plan
}

export function refusalOf(error: unknown): Plan {
  if (error instanceof EpaxosError) return refused(errorText(error))
  const { message } = error as Error
  return refused(error instanceof Refusal ? message : `ERR internal: ${message}`)
}

/** A page in a browser could send commands as the body of a request: its first lines end the connection. */
function isWebPage([name]: Args): boolean {
  // Of the commands, few have a name as long as these.
  if (name?.length !== 4 && name?.length !== 5) return false
  return /^(post|host:)$/i.test(name.toString('latin1'))
}

/** Whether the process takes more memory than a client has allowed. */
export function lacksMemory({ memoryLimit }: Port): boolean {
  return memoryLimit > 0 && process.memoryUsage.rss() > memoryLimit
}

/** Throws a refusal if it does. */
export function checkMemory(port: Port): void {
  if (lacksMemory(port)) throw new Refusal(NO_MEMORY)
}

function check(command: Command, args: Args, { session, port }: Context): void {
  const { name, flags } = command
  if (!takes(command, args.length)) throw new Refusal(`ERR wrong number of arguments for '${name}' command`)
  if (!session.isAdmitted && !flags.includes('no_auth')) throw new Refusal('NOAUTH Authentication required.')
  checkRun(command, session)
  if (flags.includes('denyoom')) checkMemory(port)
  if (session.onlyListens && !flags.includes('pubsub') && !WHILE_LISTENING.has(name)) {
    throw new Refusal(
      `ERR Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this ` +
        'context',
    )
  }
}
