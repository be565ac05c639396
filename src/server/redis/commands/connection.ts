import { EpaxosError, ErrorCode } from '../../../consensus/errors.ts'
import { Arguments } from '../../../store/redis/arguments.ts'
import { databaseAt } from '../../../store/redis/keys.ts'
import { DEFAULT_USER } from '../../../store/users.ts'
import type { CommandGroup, RedisCall } from '../call.ts'
import { alone, OK, type Plan, RedisError, refused, replying, SYNTAX } from '../plan.ts'
import type { RespVersion } from '../reply.ts'
import type { RedisSession } from '../session.ts'
import { container, row } from '../table.ts'
import { REDIS_VERSION } from '../version.ts'
import { partsOf } from './sentinel.ts'
import { endWatch } from './transactions.ts'

export const CONNECTION: CommandGroup = {
  name: 'connection',
  commands: [
    row(['ping', -1, 'fast any_user while_subscribed'], ['[message]', 'Returns PONG, or the message.'], ping),
    row(['echo', 2, 'fast any_user'], ['message', 'Returns the message.'], (call) =>
      replying((out) => out.bytes(call.bytes(1))),
    ),
    row(
      ['hello', -1, 'fast no_auth'],
      ['[2 | 3] [AUTH username password] [SETNAME name]', 'Selects the RESP version.'],
      hello,
    ),
    row(['auth', -2, 'fast no_auth'], ['[username] password', 'Authenticates the connection.'], auth),
    row(['select', 2, 'fast any_user'], ['index', 'Selects one of 16 databases.'], select),
    row(
      ['reset', 1, 'fast no_auth not_queued while_subscribed'],
      ['', 'Resets the connection to its initial state.'],
      reset,
    ),
    row(['quit', 1, 'fast no_auth not_queued while_subscribed'], ['', 'Closes the connection.'], quit),
    container('client', 'Manages the connections to this replica.', [
      row(['id', 1, 'any_user'], ['', 'Returns the ID of this connection.'], ({ session }) =>
        replying((out) => out.integer(session.id)),
      ),
      row(['getname', 1, 'any_user'], ['', 'Returns the name of this connection.'], ({ session }) =>
        textOrNothing(session.name),
      ),
      row(['setname', 2, 'any_user'], ['name', 'Names this connection.'], setName),
      row(
        ['setinfo', 3, 'any_user'],
        ['LIB-NAME|LIB-VER value', 'Records the name or version of the client library.'],
        setInfo,
      ),
      row(['info', 1, 'any_user'], ['', 'Describes this connection in one line.'], ({ session, port }) =>
        replying((out) => out.verbatim(line(session, port.runtime.now()))),
      ),
      row(['list', -1], ['[TYPE type | ID id …]', 'Lists the connections to this replica, one per line.'], list),
      row(['kill', -1], ['[address] [ID id] [ADDR address] [TYPE type] [SKIPME yes|no]', 'Closes connections.'], kill),
      row(['unblock', -2, 'any_user'], ['client-id [TIMEOUT | ERROR]', 'Unblocks a blocked client.'], unblock),
      row(['no-evict', 2, 'any_user'], ['ON|OFF', 'No-op, accepted for compatibility.'], () => OK),
    ]),
  ],
}

function ping(call: RedisCall): Plan {
  if (call.count > 2) throw new RedisError("ERR wrong number of arguments for 'ping' command")
  const { session, port, isQueued } = call
  // Health checks use PING.
  const notReady = isQueued ? null : port.replica.notReady
  if (notReady !== null) throw new RedisError(`LOADING ${notReady}`)
  return replying((out) => {
    if (call.count === 1 && !session.isSubscriberOnly) return out.status('PONG')
    if (session.isSubscriberOnly) {
      out.array(2)
      out.text('pong')
    }
    out.bytes(call.args[1] ?? Buffer.alloc(0))
  })
}

function hello(call: RedisCall): Plan {
  const { session } = call
  let { version } = session
  if (call.count > 1) {
    const wanted = call.number(1, -Infinity, Infinity, 'ERR Protocol version is not an integer or out of range')
    if (wanted !== 2 && wanted !== 3) throw new RedisError('NOPROTO unsupported protocol version')
    // The store encodes all replies of a transaction before this one is written.
    if (call.isQueued && wanted !== version)
      throw new RedisError('ERR the protocol version cannot be changed inside a transaction')
    version = wanted as RespVersion
  }
  let [authAt, name] = [0, session.name]
  for (let at = 2; at < call.count; ) {
    const option = call.word(at)
    if (option === 'AUTH' && at + 2 < call.count) {
      authAt = at
      at += 3
    } else if (option === 'SETNAME' && at + 1 < call.count) {
      name = nameOf(call, at + 1)
      at += 2
    } else throw new RedisError(`ERR Syntax error in HELLO option '${call.text(at)}'`)
  }
  if (authAt === 0 && !session.isAdmitted) {
    const how = 'HELLO <proto> AUTH <user> <pass>'
    throw new RedisError(
      `NOAUTH HELLO must be called with the client already authenticated, otherwise the ${how} option can be used to ` +
        'authenticate the client and select the RESP protocol version at the same time',
    )
  }
  const greeting = alone((out) => {
    session.name = name
    session.version = out.version = version
    out.map(7)
    for (const text of ['server', 'redis', 'version', REDIS_VERSION]) out.text(text)
    out.text('proto')
    out.integer(version)
    out.text('id')
    out.integer(session.id)
    for (const text of ['mode', 'standalone', 'role', 'master']) out.text(text)
    out.text('modules')
    out.array(0)
  })
  return authAt === 0 ? greeting : authenticating(call, call.text(authAt + 1), call.bytes(authAt + 2), greeting)
}

function auth(call: RedisCall): Plan {
  if (call.count > 3) throw new RedisError(SYNTAX)
  if (call.count === 2 && !call.port.accounts.secret.isNeeded) {
    throw new RedisError(
      'ERR AUTH <password> called without any password configured for the default user. Are you sure your ' +
        'configuration is correct?',
    )
  }
  return authenticating(call, call.count === 3 ? call.text(1) : DEFAULT_USER, call.bytes(call.count - 1), OK)
}

const WRONG = 'WRONGPASS invalid username-password pair or user is disabled.'

/** Authenticates the client, and then runs `plan`. The password of the user `default` is the secret. */
function authenticating(call: RedisCall, user: string, password: Buffer, plan: Plan): Plan {
  const { session, port, isQueued } = call
  const { accounts } = port
  if (user === DEFAULT_USER) {
    if (!accounts.isOpen && !(accounts.secret.isNeeded && accounts.secret.is(password))) throw new RedisError(WRONG)
    port.admitted(session, accounts.isOpen ? accounts.anonymous : accounts.administrator)
    return plan
  }
  const text = password.toString()
  const [address] = partsOf(session.address)
  const known = accounts.known(user, text, address)
  if (known !== null) {
    port.admitted(session, known)
    return plan
  }
  if (isQueued) throw new RedisError('ERR AUTH with a username is not allowed inside a transaction')
  let problem: EpaxosError | null = null
  return {
    ...plan,
    isAlone: true,
    wait(done) {
      accounts
        .login(user, text, address)
        .then((principal) => {
          // The user may have been changed while the password was checked.
          if (principal.isValid) port.admitted(session, principal)
          else
            problem = new EpaxosError(ErrorCode.unauthorized, 'the user was changed or removed during authentication')
        })
        .catch((error) => {
          problem = error
        })
        .finally(done)
    },
    reply(out, ...results) {
      if (problem === null) plan.reply(out, ...results)
      else if (problem.code === ErrorCode.unauthorized) out.error(WRONG)
      else out.error(`${problem.code === ErrorCode.notReady ? 'LOADING' : 'TRYAGAIN'} ${problem.message}`)
    },
  }
}

function select(call: RedisCall): Plan {
  call.session.database = databaseAt(new Arguments('select', call.args), 1)
  return OK
}

function reset({ session, port }: RedisCall): Plan {
  session.queue = null
  endWatch(session, port)
  session.database = 0
  session.name = ''
  port.admitted(session, port.accounts.anonymous)
  return alone((out) => {
    port.channels.leave(session)
    session.version = out.version = 2
    out.status('RESET')
  })
}

function quit({ session }: RedisCall): Plan {
  session.isClosing = true
  return OK
}

function textOrNothing(text: string): Plan {
  return replying((out) => (text === '' ? out.nothing() : out.text(text)))
}

function setName(call: RedisCall): Plan {
  call.session.name = nameOf(call, 1)
  return OK
}

/** Names appear in the output of `CLIENT LIST`, so they must not contain separators. */
function nameOf(call: RedisCall, at: number): string {
  const name = call.name(at).toString()
  if (/^[!-~]*$/.test(name)) return name
  throw new RedisError('ERR Client names cannot contain spaces, newlines or special characters.')
}

function setInfo(call: RedisCall): Plan {
  const { session } = call
  const what = call.word(1)
  if (what === 'LIB-NAME') session.library = nameOf(call, 2)
  else if (what === 'LIB-VER') session.libraryVersion = nameOf(call, 2)
  else return refused(`ERR Unrecognized option '${call.text(1)}'`)
  return OK
}

function list(call: RedisCall): Plan {
  let chosen = [...call.port.sessions]
  if (call.word(1) === 'ID') {
    const ids = new Set(
      call.args.slice(2).map((_, at) => call.number(at + 2, 1, Number.MAX_SAFE_INTEGER, 'ERR Invalid client ID')),
    )
    chosen = chosen.filter(({ id }) => ids.has(id))
  } else if (call.count === 3 && call.word(1) === 'TYPE') chosen = chosen.filter(ofType(call, 2))
  else if (call.count > 1) throw new RedisError(SYNTAX)
  return replying((out) => out.verbatim(chosen.map((session) => line(session, call.port.runtime.now())).join('')))
}

const TYPES: readonly string[] = ['normal', 'pubsub', 'master', 'replica', 'slave']

/** Whether a client is of the type that an argument names. Replicas do not connect here. */
function ofType(call: RedisCall, at: number): (session: RedisSession) => boolean {
  const type = call.text(at).toLowerCase()
  if (!TYPES.includes(type)) throw new RedisError(`ERR Unknown client type '${call.text(at)}'`)
  return ({ subscriptions, shardChannels }) => type === (subscriptions + shardChannels.size > 0 ? 'pubsub' : 'normal')
}

function line(session: RedisSession, nowMs: number): string {
  const { id, address, name, sinceMs, lastMs, database, queue, version, lastCommand } = session
  const seconds = (ms: number) => Math.floor((nowMs - ms) / 1000)
  const { channels, patterns, shardChannels } = session
  const fields = {
    id,
    addr: address,
    name,
    age: seconds(sinceMs),
    idle: seconds(lastMs),
    flags: channels.size + patterns.size > 0 ? 'P' : queue === null ? 'N' : 'x',
    db: database,
    sub: channels.size,
    psub: patterns.size,
    ssub: shardChannels.size,
    multi: queue?.commands.length ?? -1,
    cmd: lastCommand,
    user: session.principal.name,
    resp: version,
    'lib-name': session.library,
    'lib-ver': session.libraryVersion,
  }
  const texts = Object.entries(fields).map(([field, value]) => `${field}=${value}`)
  return `${texts.join(' ')}\n`
}

function kill(call: RedisCall): Plan {
  const isOld = call.count === 2
  let [id, address, skipsMe] = [0, isOld ? call.text(1) : '', !isOld]
  let isOfType = (_: RedisSession) => true
  for (let at = 1; at < call.count && !isOld; at += 2) {
    const option = call.word(at)
    if (at + 1 === call.count) throw new RedisError(SYNTAX)
    if (option === 'ID') id = call.number(at + 1, 1, Number.MAX_SAFE_INTEGER, 'ERR client-id should be greater than 0')
    else if (option === 'ADDR') address = call.text(at + 1)
    else if (option === 'TYPE') isOfType = ofType(call, at + 1)
    else if (option === 'SKIPME') skipsMe = call.word(at + 1) !== 'NO'
    else throw new RedisError(SYNTAX)
  }
  const meant = [...call.port.sessions].filter(
    (session) =>
      (id === 0 || session.id === id) &&
      (address === '' || session.address === address) &&
      isOfType(session) &&
      !(skipsMe && session === call.session),
  )
  return replying((out) => {
    for (const session of meant) {
      // The calling client gets its replies first.
      if (session === call.session) session.isClosing = true
      else session.wire.close()
    }
    if (!isOld) out.integer(meant.length)
    else if (meant.length > 0) out.ok()
    else out.error('ERR No such client')
  })
}

function unblock(call: RedisCall): Plan {
  const id = call.number(1, -Infinity, Infinity)
  const how = call.count > 2 ? call.word(2) : 'TIMEOUT'
  if (call.count > 3 || (how !== 'TIMEOUT' && how !== 'ERROR'))
    throw new RedisError('ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR')
  const waiting = [...call.port.sessions].find((session) => session.id === id && session.endWait !== null)
  return replying((out) => {
    waiting?.endWait?.(how === 'ERROR' ? 'unblocked' : 'timeout')
    out.integer(waiting === undefined ? 0 : 1)
  })
}
