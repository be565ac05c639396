import type { Server } from 'node:net'
import type { Runtime } from '../consensus/base/runtime.ts'
import type { Requests } from '../consensus/node/base/requests.ts'
import { BACKLOG } from '../consensus/transport/links.ts'

/**
 * Calls `hangUp` at each outage (architecture.md, Outages), and closes the connections in the accept backlog, unread.
 * Returns a function that unsubscribes.
 *
 * Idle connections must close too, because their input may be in the kernel, or still on its way.
 */
export function hangUpOnOutage(
  replica: Requests,
  server: Server,
  runtime: Runtime,
  hangUp: (isCutOff: boolean) => void,
): () => void {
  /** How many connections may still be in the backlog since the outage. */
  let stale = 0
  server.on('connection', (socket) => {
    if (stale === 0) return
    stale--
    socket.destroy()
  })
  // An iteration of the event loop may accept only one connection, so the backlog is empty after one that accepts none.
  const check = (before: number | null) =>
    runtime.soon(() => {
      if (stale === before) stale = 0
      else check(stale)
    })
  return replica.events.outage.add((isCutOff) => {
    hangUp(isCutOff)
    // Linux queues one connection more than it is asked to.
    stale = BACKLOG + 1
    check(null)
  })
}
