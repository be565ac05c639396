/**
 * Shutdown handling: a process is asked to stop by a signal or by a closed output pipe. This file has no imports, so
 * that signals are caught before the rest of the program is loaded.
 */

const SIGNALS = ['SIGTERM', 'SIGINT'] as const

/** Signals within this interval count as one request: both a terminal and a parent may have sent it. */
const SAME_REQUEST_MS = 500

/** How long a replica may take to stop, in addition to the timeout of requests in flight. */
export const STOP_GRACE_MS = 10_000

const asked = new AbortController()
/** Exits immediately if a stop is requested during startup; null once a caller handles shutdown. */
let endAtOnce: (() => never) | null = null
let signalledMs: number | null = null
/** The handler for a second signal. */
let insist: (signal: NodeJS.Signals) => void = endBy

/**
 * Installs the signal handlers. Until {@link stopSignal} is called, a signal exits immediately with `exitCode`. A
 * closed terminal sends SIGHUP, but service managers use it to request a reload, so it is ignored if `outlivesHangUp`.
 */
export function catchSignals(exitCode: number, outlivesHangUp: boolean): void {
  endAtOnce = () => process.exit(exitCode)
  for (const signal of SIGNALS) process.on(signal, caught)
  process.on('SIGHUP', outlivesHangUp ? () => {} : caught)
}

function caught(signal: NodeJS.Signals): void {
  const nowMs = performance.now()
  signalledMs ??= nowMs
  if (nowMs - signalledMs > SAME_REQUEST_MS) insist(signal)
  askToStop()
}

/** By default a second signal terminates the process. A parent registers `act` to kill its children instead. */
export function onSecondSignal(act: () => void): void {
  insist = act
}

/** Terminates the process with a signal. `process.exit` would wait for threads, which may be blocked on a hung disk. */
export function endBy(signal: NodeJS.Signals): void {
  process.removeAllListeners(signal)
  process.kill(process.pid, signal)
  // PID 1 in a container does not receive signals that it sends to itself.
  process.abort()
}

/** Returns a signal that is aborted when the process is asked to stop. The caller then handles shutdown. */
export function stopSignal(): AbortSignal {
  endAtOnce = null
  return asked.signal
}

export function askToStop(): void {
  if (endAtOnce !== null) endAtOnce()
  asked.abort()
}

export function wasAskedToStop(): boolean {
  return asked.signal.aborted
}

export function untilAborted(signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve()
  return new Promise((resolve) => signal.addEventListener('abort', () => resolve(), { once: true }))
}

/** Tracks why a replica process shuts down: a stop request or a failure. */
export class Shutdown {
  /** Resolves when the process is asked to stop; rejects with the reason why the replica failed. */
  readonly requested: Promise<void>
  /** Why the replica failed, before it was asked to stop or while it stopped; null if it has not failed. */
  failure: Error | null = null
  #fail: (error: Error) => void = () => {}

  /** From now on the process shuts down gracefully when asked to stop, or when its IPC parent exits. */
  constructor() {
    const failed = new Promise<never>((_, reject) => {
      this.#fail = reject
    })
    this.requested = Promise.race([untilAborted(stopSignal()), failed])
    this.requested.catch(() => {})
    process.once('disconnect', askToStop)
    // The parent has already ended.
    if (process.send !== undefined && !process.connected) askToStop()
  }

  /** Closes the IPC channel to the parent, so that it does not keep the process alive. */
  static detachFromParent(): void {
    if (process.connected) process.disconnect?.()
  }

  fail(error: Error): void {
    this.failure ??= error
    this.#fail(error)
  }

  /** Resolves with true if the work finishes before shutdown starts. Rejects if the work or the replica fails. */
  async after(work: Promise<void>): Promise<boolean> {
    return await Promise.race([work.then(() => true), this.requested.then(() => false)])
  }
}
