import { socketTo } from '../../client/in-process.ts'
import type { Platform } from '../../client/platform.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { type EmbeddedReplica, IN_PROCESS } from '../../store/base/in-process.ts'
import type { Random } from '../base/random.ts'
import type { ProcessClock } from './process-clock.ts'

/** Returns the member at a URL; null while it is down or cut off. */
export type Reach = (url: string) => EmbeddedReplica | null

/** The connections of a follower to the members in this process. Like those of a replica, its timers hold no time. */
export function followerClient({ clock, runtime }: ProcessClock, random: Random, reach: Reach): Platform {
  return {
    ...clock,
    random: random.next,
    randomBytes: (count) => random.bytes(count),
    after: (ms, action) => runtime.after(ms, action).unref(),
    async openSocket(url) {
      const member = reach(url)
      if (member === null) throw new EpaxosError(ErrorCode.unreachable, `failed to connect to ${url}`)
      const port = member[IN_PROCESS]()
      // A partition loses the frames, which the follower notices as silence.
      const open: typeof port.open = (client) => {
        const server = port.open({ ...client, message: (frame) => reach(url) === member && client.message(frame) })
        return { ...server, message: (frame) => reach(url) === member && server.message(frame) }
      }
      return socketTo({ runtime: port.runtime, closing: port.closing, open })
    },
  }
}
