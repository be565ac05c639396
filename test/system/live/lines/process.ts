import { type ChildProcess, spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { programLine } from '../../../support/program.ts'
import type { LineRequest, LineResponse, Proposal, Report } from './messages.ts'

const PROGRAM = await programLine(fileURLToPath(new URL('replica.ts', import.meta.url)))

type Unnumbered<T> = T extends unknown ? Omit<T, 'id'> : never

/** The process of a replica, which can be killed. */
export class LineProcess {
  /** Resolves when it accepts proposals; rejects if it ends first. */
  readonly ready: Promise<void>
  ended = false
  readonly #child: ChildProcess
  /** The pending requests, by number; a null response means that the process has exited. */
  readonly #open = new Map<number, (response: LineResponse | null) => void>()
  #asked = 0

  constructor(args: readonly string[]) {
    this.#child = spawn(process.execPath, [...PROGRAM, ...args], {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    })
    this.ready = new Promise((resolve, reject) => {
      this.#child.on('message', (response: LineResponse) => {
        if (response.type === 'ready') resolve()
        else this.#settle(response.id, response)
      })
      // A message to a killed process fails for a short time; its end is reported elsewhere.
      this.#child.on('error', reject)
      this.#child.once('exit', (code, signal) => {
        this.ended = true
        for (const id of this.#open.keys()) this.#settle(id, null)
        reject(new Error(`a replica ended (${signal ?? `exit code ${code}`})`))
      })
    })
    this.ready.catch(() => {})
  }

  /** The number of the line among those of its key; null if it is unknown. */
  async propose(proposal: Proposal): Promise<number | null> {
    const response = await this.#ask({ type: 'propose', ...proposal })
    return response?.type === 'proposed' ? response.number : null
  }

  async report(): Promise<Report> {
    const response = await this.#ask({ type: 'report' })
    if (response?.type !== 'report') throw new Error('a replica has ended')
    return response
  }

  /** kill -9; resolves when the process is gone. */
  async kill(): Promise<void> {
    if (this.ended) return
    const gone = new Promise<void>((resolve) => this.#child.once('exit', () => resolve()))
    this.#child.kill('SIGKILL')
    await gone
  }

  #ask(request: Unnumbered<LineRequest>): Promise<LineResponse | null> {
    return new Promise((resolve) => {
      if (!this.#child.connected) return resolve(null)
      const id = ++this.#asked
      this.#open.set(id, resolve)
      this.#child.send({ id, ...request }, () => {})
    })
  }

  #settle(id: number, response: LineResponse | null): void {
    this.#open.get(id)?.(response)
    this.#open.delete(id)
  }
}
