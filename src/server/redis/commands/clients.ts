import type { RespWriter } from '../../../store/encoding/resp-writer.ts'
import { Role } from '../../../store/encoding/roles.ts'
import { applyToClients, type ClientRequest, clientId, concerns } from '../admin/clients.ts'
import type { RedisCall, RedisCommand } from '../planning/call.ts'
import { type Plan, replying, SYNTAX } from '../planning/plan.ts'
import { define } from '../planning/table.ts'
import { RedisError } from '../resp/errors.ts'

/** The subcommands of `CLIENT` that reach the clients of all replicas. */
export const CLUSTER_CLIENTS: readonly RedisCommand[] = [
  define(['list', -1], ['[TYPE type | ID id …]', 'Lists the connections to all replicas, one per line.'], list),
  define(['kill', -2], ['[address] [ID id] [ADDR address] [TYPE type] [SKIPME yes|no]', 'Closes connections.'], kill),
  define(['unblock', -2, 'any_user'], ['client-id [TIMEOUT | ERROR]', 'Unblocks a blocked client.'], unblock),
]

const TYPES: readonly string[] = ['normal', 'pubsub', 'master', 'replica', 'slave']

/**
 * Applies a request on every replica that it concerns, and replies with the lines of the affected clients. A
 * transaction cannot wait for other replicas, so there it applies only to this one.
 */
function everywhere(call: RedisCall, request: ClientRequest, reply: (lines: string[], out: RespWriter) => void): Plan {
  const { port, session } = call
  let remote: readonly string[] = []
  const plan = replying((out) => reply(applyToClients(port, request, session).concat(remote), out))
  const members = port.others.filter((member) => concerns(request, member))
  if (call.isQueued || members.length === 0) return plan
  return {
    ...plan,
    isAlone: true,
    wait: (done) =>
      port.query(members, ['clients', JSON.stringify(request)], (responses) => {
        remote = [...responses.values()].flat()
        done()
      }),
  }
}

function list(call: RedisCall): Plan {
  const request: ClientRequest = { action: 'list' }
  let isWanted = (_: string) => true
  if (call.word(1) === 'ID') {
    const idAt = (at: number) => call.number(at, 1, Number.MAX_SAFE_INTEGER, 'ERR Invalid client ID')
    const fields = new Set(call.args.slice(2).map((_, at) => `id=${idAt(at + 2)}`))
    isWanted = (line) => fields.has(line.slice(0, line.indexOf(' ')))
  } else if (call.count === 3 && call.word(1) === 'TYPE') request.type = typeAt(call, 2)
  else if (call.count > 1) throw new RedisError(SYNTAX)
  return everywhere(call, request, (lines, out) => out.verbatim(lines.filter(isWanted).join('')))
}

function typeAt(call: RedisCall, at: number): string {
  const type = call.text(at).toLowerCase()
  if (!TYPES.includes(type)) throw new RedisError(`ERR Unknown client type '${call.text(at)}'`)
  return type
}

function kill(call: RedisCall): Plan {
  const addressAt = (at: number) => call.name(at).toString('latin1')
  if (call.count === 2) {
    return everywhere(call, { action: 'kill', address: addressAt(1) }, ({ length }, out) =>
      length > 0 ? out.ok() : out.error('ERR No such client'),
    )
  }
  const request: ClientRequest = { action: 'kill' }
  let skipsCaller = true
  for (let at = 1; at < call.count; at += 2) {
    const option = call.word(at)
    if (at + 1 === call.count) throw new RedisError(SYNTAX)
    if (option === 'ID') {
      request.id = call.number(at + 1, 1, Number.MAX_SAFE_INTEGER, 'ERR client-id should be greater than 0')
    } else if (option === 'ADDR') request.address = addressAt(at + 1)
    else if (option === 'TYPE') request.type = typeAt(call, at + 1)
    else if (option === 'SKIPME' && /^(YES|NO)$/.test(call.word(at + 1))) skipsCaller = call.word(at + 1) === 'YES'
    else throw new RedisError(SYNTAX)
  }
  if (skipsCaller) request.except = clientId(call.port, call.session)
  return everywhere(call, request, ({ length }, out) => out.integer(length))
}

function unblock(call: RedisCall): Plan {
  const id = call.number(1, -Infinity, Infinity)
  const how = call.count > 2 ? call.word(2) : 'TIMEOUT'
  if (call.count > 3 || (how !== 'TIMEOUT' && how !== 'ERROR'))
    throw new RedisError('ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR')
  const request: ClientRequest = { action: how === 'ERROR' ? 'unblocked' : 'timeout', id }
  const { principal } = call.session
  if (!principal.roles.has(Role.admin)) request.user = principal.name
  return everywhere(call, request, ({ length }, out) => out.integer(length))
}
