import { setTimeout as pause } from 'node:timers/promises'
import { CommandMaker, Lane, type Latencies } from '../../src/cli/bench/load.ts'
import { Connection } from '../../src/client/connection/connection.ts'

const AGAIN_MS = 10
const SILENCE_MS = 300_000

/** The options of the load. */
interface Options {
  readonly keys: number
  readonly valueBytes?: number
  /** Receives the latencies of successful puts. */
  readonly latencies?: Pick<Latencies, 'add'>
}

/** Puts to random keys at one replica, at a fixed rate in an open loop. Puts are skipped while the replica is down. */
export class SteadyLoad {
  readonly #url: string
  readonly #rate: number
  readonly #maker: CommandMaker
  readonly #latencies: Pick<Latencies, 'add'>
  /** One lane per connection; the last one may be in use. */
  readonly #lanes: Lane[] = []
  readonly #running: Promise<void>
  #ended = false

  /** @param rate puts a second */
  constructor(url: string, rate: number, { keys, valueBytes = 100, latencies = { add: () => {} } }: Options) {
    this.#url = url
    this.#rate = rate
    this.#maker = new CommandMaker({ keySize: 8, valueSize: valueBytes, conflicts: 0, lane: 0, lanes: 1, keys })
    this.#latencies = latencies
    this.#running = this.#run()
  }

  get done(): number {
    return this.#lanes.reduce((sum, { counts }) => sum + counts.done, 0)
  }

  get failed(): number {
    return this.#lanes.reduce((sum, { counts }) => sum + counts.refused + counts.unknown, 0)
  }

  async stop(): Promise<void> {
    this.#ended = true
    this.#lanes.at(-1)?.stop()
    await this.#running
  }

  async #run(): Promise<void> {
    while (!this.#ended) {
      const connection = await Connection.open(this.#url, { silenceMs: SILENCE_MS }).catch(() => null)
      if (connection === null) {
        await pause(AGAIN_MS)
        continue
      }
      const lane = new Lane({ connection, maker: this.#maker, latencies: this.#latencies, session: null })
      this.#lanes.push(lane)
      if (this.#ended) lane.stop()
      await lane.pace(this.#rate)
    }
  }
}
