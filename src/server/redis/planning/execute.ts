import { EpaxosError } from '../../../core/base/errors.ts'
import { ReplyError } from '../../../store/commands/handler/arguments.ts'
import { takes } from '../../../store/commands/handler/definition.ts'
import { errorText, RedisError } from '../resp/errors.ts'
import { type Args, MAX_COMMAND_BYTES, MAX_KEPT_ARGUMENTS } from '../resp/parser.ts'
import { type CallContext, RedisCall, type RedisCommand } from './call.ts'
import { PendingCall } from './call-recorder.ts'
import { checkOnFollower } from './follower.ts'
import { checkKeys, checkRun } from './permission.ts'
import { asOne, type Plan, refused, replying } from './plan.ts'
import { route } from './routing.ts'

const QUEUED: Plan = replying((out) => out.status('QUEUED'), false)

const TOO_LONG = `ERR command too large: the limit is ${MAX_COMMAND_BYTES} bytes and ${MAX_KEPT_ARGUMENTS} arguments`

/**
 * Plans a command. Returns null if it cannot be planned until all earlier commands have their replies. Never throws:
 * invalid input gets a plan that replies with an error.
 * @param isTooLong the command exceeded the size limit, and `args` is truncated
 * @param pending is filled in for the statistics
 */
export function planOf(args: Args, isTooLong: boolean, context: CallContext, pending = new PendingCall()): Plan | null {
  const { session, port } = context
  const { queue } = session
  try {
    if (isWebPage(args)) {
      session.isClosing = true
      return refused('ERR HTTP is not supported on the Redis port')
    }
    // Even the command name was too long.
    if (args.length === 0) throw new RedisError(TOO_LONG)
    const command = port.table.find(args, port.store.format)
    pending.command = command
    session.lastCommand = command.name
    if (isTooLong) throw new RedisError(TOO_LONG)
    check(command, args, context)
    const slot = port.shards?.isSplit ? route(command, args, port.shards) : null
    if (queue === null || command.flags.includes('not_queued')) {
      pending.args = args
      const plan = run(command, args, context)
      if (plan === null) return null
      return asOne(session.readsLocally && isPlainRead(command, plan, context) ? { ...plan, isLocal: true } : plan)
    }
    if (command.flags.includes('no_multi')) throw new RedisError('ERR Command not allowed inside a transaction')
    queue.add(args, command.data === null, slot)
    queue.onlyPublishes &&= command.name === 'publish' || command.name === 'spublish'
    pending.command = null
    return QUEUED
  } catch (error) {
    if (queue !== null) queue.isBroken = true
    return refusalOf(error)
  }
}

/** Blocking commands and scans run alone. The reads after a `WATCH` belong to its transaction. */
function isPlainRead({ data }: RedisCommand, { reads, isAlone }: Plan, { session }: CallContext): boolean {
  return data !== null && reads && isAlone !== true && session.watched === null
}

/** Plans a command without queueing it. Throws if its arguments are invalid or its keys are forbidden. */
export function run(command: RedisCommand, args: Args, context: CallContext): Plan | null {
  const own = command.isSubcommand ? args.slice(1) : args
  const plan = command.run(new RedisCall(own, context))
  if (plan !== null) checkKeys(plan, context.session)
  return plan
}

export function refusalOf(error: unknown): Plan {
  if (error instanceof EpaxosError) return refused(errorText(error))
  const { message } = error as Error
  return refused(error instanceof ReplyError ? message : `ERR internal: ${message}`)
}

/** Detects cross-protocol attacks: a web page could send commands in the body of an HTTP request. */
function isWebPage([name]: Args): boolean {
  // Fast path: few commands have names of these lengths.
  if (name?.length !== 4 && name?.length !== 5) return false
  return /^(post|host:)$/i.test(name.toString('latin1'))
}

function check(command: RedisCommand, args: Args, { session, port }: CallContext): void {
  const { name, flags } = command
  if (!takes(command, args.length)) throw new RedisError(`ERR wrong number of arguments for '${name}' command`)
  // A follower that is loading cannot verify any client.
  const loading = name === 'quit' ? null : port.replica.follower?.notReadable
  if (loading) throw new RedisError(`LOADING ${loading.text}`)
  if (!session.isAdmitted && !flags.includes('no_auth'))
    throw new RedisError(port.accounts.explained('NOAUTH Authentication required.'))
  checkRun(command, session.principal.roles)
  if (port.replica.follower !== undefined) checkOnFollower(command, args, port.replica.follower)
  if (session.isSubscriberOnly && !flags.includes('pubsub') && !flags.includes('while_subscribed')) {
    throw new RedisError(
      `ERR Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this ` +
        'context',
    )
  }
}
