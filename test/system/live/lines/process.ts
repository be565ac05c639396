import type { Cli } from '../../../support/cli.ts'
import type { LineRequest, LineResponse, Proposal, Report } from './messages.ts'

type Unnumbered<T> = T extends unknown ? Omit<T, 'id'> : never

/** The requests to the process of a replica. */
export class LineProcess {
  /** Resolves when it accepts proposals; rejects if it ends first. */
  readonly ready: Promise<void>
  readonly cli: Cli
  /** The pending requests, by number; a null response means that the process has exited. */
  readonly #open = new Map<number, (response: LineResponse | null) => void>()
  #asked = 0

  constructor(cli: Cli) {
    this.cli = cli
    this.ready = new Promise((resolve, reject) => {
      this.cli.process.on('message', (response: LineResponse) => {
        if (response.type === 'ready') resolve()
        else this.#settle(response.id, response)
      })
      // A message to a killed process fails for a short time; its end is reported elsewhere.
      this.cli.process.on('error', reject)
      this.cli.process.once('exit', (code, signal) => {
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

  #ask(request: Unnumbered<LineRequest>): Promise<LineResponse | null> {
    return new Promise((resolve) => {
      if (!this.cli.process.connected) return resolve(null)
      const id = ++this.#asked
      this.#open.set(id, resolve)
      this.cli.process.send({ id, ...request }, () => {})
    })
  }

  #settle(id: number, response: LineResponse | null): void {
    this.#open.get(id)?.(response)
    this.#open.delete(id)
  }
}
