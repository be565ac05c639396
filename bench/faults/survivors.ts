import { Latencies } from '../../src/cli/bench/load.ts'
import { cpuMicros } from '../../src/cli/bench/run.ts'
import type { Status } from '../../src/consensus/node/base/requests.ts'
import type { Replicas } from '../harness/replicas.ts'
import { type Row, round } from '../harness/result.ts'

const BUCKET_MS = 100

/** Statistics of the responses to the clients of one replica. */
class ResponseStats {
  done = 0
  #buckets: Latencies[] = []
  #startedAt = performance.now()
  #lastAt = this.#startedAt
  #longestMs = 0

  begin(): void {
    this.done = 0
    this.#buckets = []
    this.#startedAt = performance.now()
    this.#longestMs = 0
  }

  add(micros: number, count: number): void {
    this.#look()
    this.#lastAt = performance.now()
    this.done += count
    this.bucket(Math.floor((this.#lastAt - this.#startedAt) / BUCKET_MS)).add(micros, count)
  }

  bucket(index: number): Latencies {
    this.#buckets[index] ??= new Latencies()
    return this.#buckets[index]
  }

  /** The longest time without a response. */
  get gapMs(): number {
    this.#look()
    return this.#longestMs
  }

  #look(): void {
    this.#longestMs = Math.max(this.#longestMs, performance.now() - this.#lastAt)
  }
}

interface Used {
  readonly statuses: readonly Status[]
  readonly cpu: number
}

/** The surviving replicas during a failure, as seen by their clients. All figures are since {@link begin}. */
export class Survivors {
  readonly responses: readonly ResponseStats[]
  readonly #subject: Replicas
  #startedAt = 0
  #before: Used = { statuses: [], cpu: 0 }

  /** @param count the number of replicas, starting with the first */
  constructor(subject: Replicas, count: number) {
    this.#subject = subject
    this.responses = Array.from({ length: count }, () => new ResponseStats())
  }

  async begin(): Promise<void> {
    this.#before = await this.#used()
    this.#startedAt = performance.now()
    for (const responses of this.responses) responses.begin()
  }

  get seconds(): number {
    return round((performance.now() - this.#startedAt) / 1000)
  }

  /** The longest time in which one of the survivors sent no response. */
  get gapMs(): number {
    return round(Math.max(...this.responses.map(({ gapMs }) => gapMs)))
  }

  /** One row for each step of 0.1 s. The latencies are those of the worse replica. */
  timeline(): Row[] {
    return Array.from({ length: Math.floor((this.seconds * 1000) / BUCKET_MS) }, (_, i) => {
      const some = this.responses.map((responses) => responses.bucket(i)).filter(({ total }) => total > 0)
      const worst = (part: number) =>
        some.length === 0 ? null : round(Math.max(...some.map((latencies) => latencies.quantile(part) / 1000)))
      const done = some.reduce((sum, { total }) => sum + total, 0)
      const seconds = (i * BUCKET_MS) / 1000
      return {
        seconds,
        donePerSecond: (done * 1000) / BUCKET_MS,
        p50Ms: worst(0.5),
        p99Ms: worst(0.99),
        maxMs: worst(1),
      }
    })
  }

  async costs(): Promise<Row> {
    const { statuses, cpu } = await this.#used()
    const done = this.responses.reduce((sum, responses) => sum + responses.done, 0)
    const grown = (path: 'fast' | 'slow') =>
      statuses.reduce((sum, { epoch, counts }, i) => {
        const before = this.#before.statuses[i]
        // A membership change starts a new epoch, which resets the counts.
        return sum + counts[path] - (before?.epoch === epoch ? before.counts[path] : 0)
      }, 0)
    const [fast, slow] = [grown('fast'), grown('slow')]
    return {
      cpuMicrosPerCommand: done === 0 ? null : round((cpu - this.#before.cpu) / done),
      fastPathRatio: fast + slow === 0 ? null : round(fast / (fast + slow)),
    }
  }

  async #used(): Promise<Used> {
    const urls = this.#subject.urls.slice(0, this.responses.length)
    const statuses = await Promise.all(urls.map(async (url) => (await (await fetch(`${url}/status`)).json()) as Status))
    return { statuses, cpu: cpuMicros(this.#subject.pids().slice(0, urls.length)) }
  }
}
