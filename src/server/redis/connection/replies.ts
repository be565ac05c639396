import { ErrorCode } from '../../../core/base/errors.ts'
import type { RespWriter } from '../../../store/encoding/resp-writer.ts'
import type { FollowUp } from '../planning/group.ts'
import { type Accounting, GROUP_BYTES } from './accounting.ts'
import type { ConnectionDrain } from './drain.ts'
import { type Flight, retained } from './flight.ts'
import type { ConnectionParts } from './parts.ts'

/** Processing input and writing replies each yield to the next turn after this long. */
export const TURN_MS = 5

/** The error codes with which another replica may still accept the command. */
const ELSEWHERE: readonly ErrorCode[] = [ErrorCode.notReady, ErrorCode.diskFull]

interface RepliesOptions {
  readonly accounting: Pick<Accounting, 'begunBytes'>
  readonly drain: Pick<ConnectionDrain, 'stage' | 'repliedMs' | 'disconnectIfRefusing'>
  /** The shared reply buffer; it is empty between calls. */
  readonly out: RespWriter
  /** Called when the output gets its first bytes since it was flushed. */
  readonly wrote: () => void
  /** Closes the connection without further replies. */
  readonly hangUp: () => void
  /** Stops the connection until the returned function is called. */
  readonly yield: () => () => void
}

/** Turns the responses to the groups of one connection into replies in its output. */
export class Replies {
  /** The rest of the replies of a group, while they wait for the budget. */
  unwritten: Generator<void, FollowUp | null> | null = null
  readonly #parts: ConnectionParts
  readonly #options: RepliesOptions
  /** The replies of a partly written group. They are held back, so that no pub/sub message comes between them. */
  #begun: Uint8Array[] = []
  /** Whether the event loop has just polled for I/O, so that a client which has left is known to have. */
  #hasPolled = false

  constructor(parts: ConnectionParts, options: RepliesOptions) {
    this.#parts = parts
    this.#options = options
  }

  /** Adds bytes to the output, which is flushed at the end of the turn. */
  send(bytes: Uint8Array): void {
    const { output } = this.#parts
    if (output.addedBytes === 0) this.#options.wrote()
    output.add(bytes)
  }

  /** Writes the replies of the first flight, which has its response, unless the client must not get them. */
  reply(flight: Flight): void {
    const { port, account, pipeline } = this.#parts
    const { group, response = null } = flight
    // A write that was not applied gets no reply in an outage, so that its client sends it elsewhere.
    if (pipeline.isSettling && response !== null && response.outcome !== 'done') return this.#options.hangUp()
    if (flight.isRetried) return pipeline.end({ plans: group.plans, reason: 'step' })
    if (response?.outcome === 'refused' && ELSEWHERE.includes(response.code)) this.#options.drain.disconnectIfRefusing()
    const isLost =
      response?.outcome === 'refused' ? response.code === ErrorCode.timeout : response?.outcome === 'unknown'
    // Clients recover from a closed connection, whereas an error that they do not know ends some workers.
    if (isLost && port.replica.notReady !== null) return this.#options.hangUp()
    // After a long pause, the client may have failed over, so its input is discarded.
    if (response?.outcome === 'refused' && response.notReady === 'paused') return this.#options.hangUp()
    if (group.hasPops && response?.outcome === 'done') {
      const isOutage = this.#isOutage()
      // The elements are put back, because they would be lost with a reply that no client reads.
      if (account.hasLeft || (isOutage && account.hasEnded)) return this.#options.hangUp()
      if (isOutage && !this.#hasPolled) {
        flight.response = retained(response)
        return this.#yieldToPoll()
      }
    }
    pipeline.beginReplies(flight)
    this.write(group.reply(response, this.#options.out, this.#parts.recorder, this.#isOutage))
  }

  /** Whether the replica has given up its clients, or is about to. */
  readonly #isOutage = (): boolean =>
    this.#parts.pipeline.isSettling || this.#parts.port.replica.notReady?.kind === 'paused'

  /** Continues with {@link #hasPolled} set, once the rest of the input and its end may have been read. */
  #yieldToPoll(): void {
    const [resume, runtime] = [this.#options.yield(), this.#parts.port.runtime]
    const afterPolls = () => {
      this.#hasPolled = true
      resume()
      this.#hasPolled = false
    }
    // If the caller runs in an I/O callback, no poll precedes the first action.
    runtime.soon(() => runtime.soon(() => runtime.soon(afterPolls)))
  }

  /** Writes replies within this turn's time budget, then continues in the next turn. All are sent together. */
  write(replies: Generator<void, FollowUp | null>): void {
    const { port, socket, session, pipeline } = this.#parts
    if (!socket.writable) return pipeline.abort()
    const { out, accounting, drain } = this.#options
    this.unwritten = null
    out.version = session.version
    this.#parts.recorder.resume()
    let next = replies.next()
    if (next.done !== true) {
      const end = port.runtime.now() + TURN_MS
      do next = replies.next()
      while (next.done !== true && out.length < GROUP_BYTES && port.runtime.now() < end)
    }
    if (next.done !== true) {
      accounting.begunBytes += out.length
      if (out.length > 0) this.#begun.push(out.take())
      this.unwritten = replies
      return port.runtime.soon(this.#options.yield())
    }
    if (accounting.begunBytes > 0) for (const bytes of this.#begun.splice(0)) this.send(bytes)
    accounting.begunBytes = 0
    if (out.length > 0) this.send(out.take())
    if (next.value !== null) this.#parts.recorder.lap()
    if (drain.stage !== null) drain.repliedMs = port.runtime.now()
    pipeline.end(next.value)
  }
}
