import type { Runtime, Timer } from '../../../consensus/base/runtime.ts'
import type { DrainStage } from '../../../consensus/node/base/drain.ts'
import type { Input } from './input.ts'
import type { ClientSocket, ConnectionParts } from './parts.ts'

/** How long a connection that closes gracefully may take to send its output. */
const LEAVE_MS = 10_000

/** A replica that refuses for this long what other replicas may accept disconnects its clients. */
const REFUSING_MS = 1000

/** After the server half-closes a connection, the client has this long to close its end. */
export const CLOSE_MS = 1000

/** A drain takes a connection for idle if it has had no request for this long. */
const IDLE_MS = 50

/** Closes one connection at a moment at which its client loses no reply. */
export class ConnectionDrain {
  /** The stage of the replica's drain or of a dismissal, and when replies were last sent during it, in ms. */
  stage: DrainStage | null = null
  repliedMs = 0
  readonly #parts: ConnectionParts
  readonly #input: Pick<Input, 'isWaiting'>
  readonly #close: () => void
  #disconnectTimer: Timer | null = null
  #dismissTimer: Timer | null = null

  /** @param close closes the connection at once */
  constructor(parts: ConnectionParts, input: Pick<Input, 'isWaiting'>, close: () => void) {
    this.#parts = parts
    this.#input = input
    this.#close = close
  }

  /** Closes the connection gracefully: pending output is sent, within the given time. */
  leave(timeoutMs = LEAVE_MS): void {
    const { port, socket, session, output } = this.#parts
    session.isClosing = true
    output.resume(Number.POSITIVE_INFINITY)
    closeGracefully(socket, timeoutMs, port.runtime)
  }

  /** Closes the connection if this stage of a drain allows it now. Returns whether the stage need not wait for it. */
  enter(stage: DrainStage): boolean {
    const { port, socket, session, pipeline } = this.#parts
    if (stage === 'put-backs') return !pipeline.awaitsPop
    if (!socket.writable) return true
    this.stage = stage
    session.isDismissed = true
    // A blocking command whose attempt is in flight gets its job.
    if (pipeline.first?.group.commands.length === 0) session.endWait?.('gone')
    const isIdle = port.runtime.now() - Math.max(session.lastMs, this.repliedMs) >= IDLE_MS && this.isBetweenRequests
    if (session.isClosing || stage === 'all' || (isIdle && stage !== 'workers')) this.closeWhenIdle()
    return stage === 'workers' && !session.isWorker
  }

  /** Drains this connection alone. In the second half of the time, no further request is read. */
  dismiss(): void {
    const { port, socket } = this.#parts
    const { requestTimeoutMs } = port.replica
    const endMs = port.runtime.now() + requestTimeoutMs
    const step = () => {
      const leftMs = endMs - port.runtime.now()
      if (!socket.writable) return
      if (leftMs <= 0) return this.#close()
      this.#dismissTimer = port.runtime.after(Math.min(IDLE_MS, leftMs), step).unref()
      this.enter(2 * leftMs > requestTimeoutMs ? 'busy' : 'all')
    }
    // The caller may be planning a command of this connection.
    this.#dismissTimer ??= port.runtime.after(0, step).unref()
  }

  /** Whether the client awaits no reply, and is not in a transaction. */
  get isBetweenRequests(): boolean {
    const { session, pipeline } = this.#parts
    const { queue, watched } = session
    return !pipeline.isBusy && !this.#input.isWaiting && queue === null && watched === null
  }

  disconnectIfRefusing(): void {
    const { port } = this.#parts
    const check = () => {
      this.#disconnectTimer = null
      const { id, forWrites } = port.replica
      if (id === null || !forWrites.includes(id)) this.closeWhenIdle()
    }
    this.#disconnectTimer ??= port.runtime.after(REFUSING_MS, check).unref()
  }

  /** Ignores further input, and closes the connection once the commands in progress have their replies. */
  closeWhenIdle(): void {
    const { socket, session, output, pipeline } = this.#parts
    session.isClosing = true
    if (!pipeline.isBusy && output.addedBytes === 0 && socket.writable) this.leave()
  }

  /** Stops the timers. Call it when the socket has closed. */
  cancel(): void {
    this.#disconnectTimer?.cancel()
    this.#dismissTimer?.cancel()
  }
}

/** Closes a connection after its pending output, even if the other side never closes its end. */
export function closeGracefully(socket: ClientSocket, timeoutMs: number, runtime: Runtime): void {
  if (socket.destroyed) return
  const closeIn = (ms: number) => runtime.after(ms, () => socket.destroy()).unref()
  const timers = [closeIn(timeoutMs)]
  socket.once('finish', () => timers.push(closeIn(CLOSE_MS)))
  // Through the listeners of the socket, a timer retains the whole connection.
  socket.once('close', () => {
    for (const timer of timers) timer.cancel()
  })
  socket.end()
}
