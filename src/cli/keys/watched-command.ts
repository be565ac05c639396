import { type ChildProcess, fork } from 'node:child_process'
import { on } from 'node:events'
import { sessionEnded, signalSession } from './process-session.ts'
import { systemMs, type WatchdogReport, type WatchdogRequest } from './watchdog.ts'

/** A deadline is sent again if it has moved by more than this many ms. */
const DEADLINE_STEP_MS = 5

/** A command in a Unix session of its own, which a watchdog (watchdog.ts) starts, and kills if this process fails. */
export class WatchedCommand {
  readonly #watchdog: ChildProcess
  readonly #reports: AsyncIterator<unknown[]>
  /** The process id of the command; null if it has not started. */
  #leader: Promise<number | null> = Promise.resolve(null)
  #lastReport: WatchdogReport | null = null
  #deadlineMs = 0

  /** Starts the watchdog. It has a session of its own too, so that no signal to this process group reaches it. */
  constructor() {
    this.#watchdog = fork(process.argv[1] as string, ['lock-watchdog'], { detached: true })
    this.#reports = on(this.#watchdog, 'message', { close: ['disconnect'] })
  }

  /** Resolves when {@link start} takes effect without delay. Rejects if the watchdog could not be started. */
  async ready(): Promise<void> {
    if ((await this.#nextReport()) !== null) return
    throw Object.assign(new Error('its watchdog has exited'), { syscall: 'spawn' })
  }

  /** @param leftMs as for {@link killIn} */
  start(line: readonly string[], env: NodeJS.ProcessEnv, leftMs: number): void {
    this.#send({ deadlineMs: systemMs() + leftMs, command: { line, env } })
    this.#leader = this.#nextReport().then((report) => (report?.kind === 'started' ? report.pid : null))
  }

  /** Makes the watchdog kill the command after this many ms, unless another call comes first. */
  killIn(leftMs: number): void {
    const deadlineMs = systemMs() + leftMs
    if (Math.abs(deadlineMs - this.#deadlineMs) > DEADLINE_STEP_MS) this.#send({ deadlineMs })
  }

  /** Signals all processes of the command, as soon as it has started. */
  signal(signal: NodeJS.Signals): void {
    void this.#leader.then((leader) => leader !== null && signalSession(leader, signal))
  }

  /** Resolves with how the command ended: its exit code, or the signal. Rejects if it could not be started. */
  async commandEnded(): Promise<number | NodeJS.Signals> {
    const leader = await this.#leader
    const report = leader === null ? this.#lastReport : await this.#nextReport()
    if (report?.kind === 'failed') throw Object.assign(new Error(), report.error)
    if (report?.kind === 'ended') return report.end
    // The watchdog was killed, and the command must not run without one.
    if (leader !== null) await sessionEnded(leader, 'SIGKILL')
    return 'SIGKILL'
  }

  /** Resolves when no process of the command runs any more. */
  async allEnded(): Promise<void> {
    const leader = await this.#leader
    if (leader !== null) await sessionEnded(leader)
  }

  /** Ends the watchdog. No process of the command may be left. */
  close(): void {
    this.#watchdog.kill('SIGKILL')
  }

  /** A failure means that the watchdog is gone, which ends its reports. */
  #send(request: WatchdogRequest): void {
    this.#deadlineMs = request.deadlineMs
    this.#watchdog.send(request, () => {})
  }

  /** Resolves with null if the watchdog is gone. */
  async #nextReport(): Promise<WatchdogReport | null> {
    const { done, value } = await this.#reports.next()
    this.#lastReport = done ? null : (value[0] as WatchdogReport)
    return this.#lastReport
  }
}
