// Lists, disconnects and unblocks the clients of this replica, for a CLIENT command at any replica.
import type { Port } from '../planning/call.ts'
import type { RedisSession } from '../state/session.ts'

/** A client ID is the member ID times this, plus the number of the connection at that member. */
const IDS_PER_MEMBER = 1e12

/** Member IDs wrap around at this number, so that client IDs stay below 2⁵³ for clients written in JavaScript. */
const MEMBER_RANGE = 9000

/** An action on the clients that match all of its filters. It travels between replicas as JSON. */
export interface ClientRequest {
  /** `timeout` and `unblocked` end a blocking command in that way. */
  readonly action: 'list' | 'kill' | 'timeout' | 'unblocked'
  id?: number
  /** `HOST:PORT`. */
  address?: string
  /** The lower-case argument of `TYPE`. */
  type?: string
  user?: string
  /** The ID of a client that never matches. */
  except?: number
}

/** The ID of a client, which is unique in the cluster once its replica has joined. */
export function clientId({ replica }: Port, session: RedisSession): number {
  return ((replica.id ?? 0) % MEMBER_RANGE) * IDS_PER_MEMBER + session.number
}

/** Whether a member may have clients that match. */
export function concerns({ id }: ClientRequest, member: number): boolean {
  return id === undefined || Math.floor(id / IDS_PER_MEMBER) === member % MEMBER_RANGE
}

/**
 * Applies a request to the clients of this replica, and returns the {@link clientLine} of each that it affected.
 * @param caller the client that sent the command, if it is connected to this replica
 */
export function applyToClients(port: Port, request: ClientRequest, caller: RedisSession | null): string[] {
  const { action } = request
  const unblocks = action === 'timeout' || action === 'unblocked'
  const lines: string[] = []
  for (const session of port.sessions) {
    if (!matches(request, clientId(port, session), session) || (unblocks && session.endWait === null)) continue
    lines.push(clientLine(port, session))
    if (unblocks) session.endWait?.(action)
    // The calling client gets its replies first.
    else if (action === 'kill' && session === caller) session.isClosing = true
    else if (action === 'kill') session.wire.close()
  }
  return lines
}

function matches(
  { id, address, type, user, except }: ClientRequest,
  sessionId: number,
  session: RedisSession,
): boolean {
  return (
    sessionId !== except &&
    (id === undefined || id === sessionId) &&
    (address === undefined || address === session.address) &&
    (user === undefined || user === session.principal.name) &&
    (type === undefined || type === (isSubscriber(session) ? 'pubsub' : 'normal'))
  )
}

function isSubscriber({ subscriptions, shardChannels }: RedisSession): boolean {
  return subscriptions + shardChannels.size > 0
}

/** Describes a client for `CLIENT LIST`. The line starts with `id=`, and ends with a line feed. */
export function clientLine(port: Port, session: RedisSession): string {
  const nowMs = port.runtime.now()
  const seconds = (ms: number) => Math.floor((nowMs - ms) / 1000)
  const fields = {
    id: clientId(port, session),
    addr: session.address,
    name: session.name,
    age: seconds(session.sinceMs),
    idle: seconds(session.lastMs),
    flags: `${flagOf(session)}${session.readsLocally ? 'r' : ''}` || 'N',
    db: session.database,
    sub: session.channels.size,
    psub: session.patterns.size,
    ssub: session.shardChannels.size,
    multi: session.queue?.commands.length ?? -1,
    cmd: session.lastCommand,
    user: session.principal.name,
    resp: session.version,
    'lib-name': session.library,
    'lib-ver': session.libraryVersion,
    replica: port.replica.id ?? '',
  }
  const texts = Object.entries(fields).map(([field, value]) => `${field}=${value}`)
  return `${texts.join(' ')}\n`
}

function flagOf(session: RedisSession): string {
  if (isSubscriber(session)) return 'P'
  if (session.endWait !== null) return 'b'
  return session.queue === null ? '' : 'x'
}
