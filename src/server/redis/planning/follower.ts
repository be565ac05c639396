/** What the Redis port of a follower serves. A command that is not named here is refused, so a new one is too. */
import { encodeGroup } from '../../../consensus/execution/groups.ts'
import type { FollowerPort, Requester, Requests, Respond } from '../../../consensus/node/base/requests.ts'
import { scanCommand } from '../../../store/encoding/queries.ts'
import { READ_ONLY } from '../../../store/scripting/script-calls.ts'
import type { Principal } from '../../auth/accounts.ts'
import { RedisError } from '../resp/errors.ts'
import type { Args } from '../resp/parser.ts'
import type { RedisCommand } from './call.ts'

/** The commands and containers that concern only the connection or this process. */
const LOCAL = new Set(
  [
    'auth hello ping echo quit reset select readonly readwrite multi exec discard unwatch unsubscribe punsubscribe',
    'info role cluster command script slowlog config|get config|resetstat acl|whoami',
    'client|id client|info client|getname client|setname client|setinfo client|no-evict',
  ].flatMap((names) => names.split(' ')),
)

/** These commands are forwarded as reads. Every script runs in its read-only form. */
const FORWARDED = new Set(['time', 'eval', 'evalsha', 'eval_ro', 'evalsha_ro'])

/** Keyspace events arise from the writes. Published messages travel only between members. */
const EVENTS: Readonly<Record<string, RegExp>> = {
  subscribe: /^__key(space|event)@\d+__:/,
  psubscribe: /^__key(\*|(space|event)[@*])/,
}

/** Throws the error for a call that only members serve. */
export function checkOnFollower({ name, flags, data }: RedisCommand, args: Args, follower: FollowerPort): void {
  const [container = ''] = name.split('|', 1)
  if (LOCAL.has(name) || LOCAL.has(container) || FORWARDED.has(name)) return
  if (data !== null && flags.includes('readonly')) return
  const words = () => args.slice(1).map((arg) => arg.toString('latin1', 0, 64))
  const refusal = (prefix: string, what: string) => new RedisError(`${prefix} ${follower.refusal(what).message}`)
  if (name === 'config|set') {
    if (words().every((word, at) => at % 2 === 0 || /^notify-keyspace-events$/i.test(word))) return
    throw refusal('ERR', 'other settings than notify-keyspace-events')
  }
  const events = EVENTS[name]
  if (events !== undefined) {
    if (words().every((word) => events.test(word))) return
    throw refusal('ERR', 'other channels than those of keyspace events')
  }
  // After this prefix, a client asks the next Sentinel.
  if (container === 'sentinel') throw refusal('IDONTKNOW this is a read-only replica, and', 'SENTINEL')
  const mayWrite = data !== null || /^(s?publish|watch)$/.test(name)
  throw refusal(mayWrite ? 'READONLY' : 'ERR', `'${name}'`)
}

const WRITE_IN_SCRIPT = Buffer.from(`-${READ_ONLY}`)

/** Returns the reply of a script that a follower has made read-only. After `READONLY`, clients look for a master. */
export function replyOnFollower(reply: Uint8Array, follower: FollowerPort): Uint8Array {
  if (!WRITE_IN_SCRIPT.equals(reply.subarray(0, WRITE_IN_SCRIPT.length))) return reply
  return Buffer.from(`-READONLY ${follower.refusal('scripts that write').message}\r\n`)
}

/**
 * Runs a query whose results cover keys that the client may not read, so that no member would accept it under its
 * login. A query of its own keys makes the local state current instead.
 */
export function readFiltered(
  replica: Requests,
  principal: Principal,
  group: Uint8Array,
  respond: Respond,
  requester: Requester,
): void {
  const own = encodeGroup([scanCommand(0, 1, principal.roles.grants[0]?.prefix ?? '')])
  const onResponse: Respond = (response) =>
    response.outcome === 'done' ? replica.read(group, 'local', respond, '', requester) : respond(response)
  principal.read(own, 'linearizable', onResponse, '', requester)
}

/** The client port of the member that a follower follows, for `ROLE` and `INFO`. */
export function sourceOf({ follower, notReady }: Requests): { host: string; port: number; isUp: boolean } {
  const url = URL.parse(follower?.source ?? '')
  if (url === null) return { host: '?', port: 0, isUp: false }
  return {
    host: url.hostname,
    port: Number(url.port || (url.protocol === 'https:' ? 443 : 80)),
    isUp: notReady === null,
  }
}
