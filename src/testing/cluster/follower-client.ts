import type { Platform } from '../../client/connection/platform.ts'
import { socketTo } from '../../client/in-process.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { type EmbeddedReplica, IN_PROCESS, type InProcessEnd } from '../../store/base/in-process.ts'
import type { Random } from '../base/random.ts'
import type { ProcessClock } from './process-clock.ts'

/** Returns the member at a URL, and the delay of a frame to or from it; null while it is down or cut off. */
export type Reach = (url: string) => { readonly member: EmbeddedReplica; readonly delayMs: number } | null

/** The connections of a follower to the members in this process. Like those of a replica, its timers hold no time. */
export function followerClient({ clock, runtime }: ProcessClock, random: Random, reach: Reach): Platform {
  return {
    ...clock,
    random: random.next,
    randomBytes: (count) => random.bytes(count),
    after: (ms, action) => runtime.after(ms, action).unref(),
    async openSocket(url) {
      const route = reach(url)
      if (route === null) throw new EpaxosError(ErrorCode.unreachable, `failed to connect to ${url}`)
      const port = route.member[IN_PROCESS]()
      const open: typeof port.open = (client) => {
        let isBroken = false
        // As in TCP, no frame arrives after a lost one. The connection closes, like a link between members.
        const deliver = (end: InProcessEnd, frame: Uint8Array) => {
          if (isBroken) return
          isBroken = reach(url)?.member !== route.member
          if (isBroken) for (const side of [client, server]) side.closed()
          else end.message(frame)
        }
        const delayed = (end: InProcessEnd): InProcessEnd => ({
          message: (frame) => clock.after(route.delayMs, () => deliver(end, frame)),
          closed: () => clock.after(route.delayMs, () => end.closed()),
        })
        const server = port.open(delayed(client))
        return delayed(server)
      }
      return socketTo({ runtime: port.runtime, closing: port.closing, open })
    },
  }
}
