import { CommandError, ErrorCode } from '../../../../src/core/base/errors.ts'
import { Violation } from '../checks/violation.ts'
import type { LibraryClient } from './library-client.ts'
import { show } from './redis-client.ts'
import { APP, type Inspector, type Scenario } from './scenario.ts'

const LIST = `${APP}tasks`
const SORTED = `${APP}ranked`

/**
 * Workers of the library pop tasks, and are stopped or time out at any moment. No task is delivered twice, and
 * each lost task needs a pop whose outcome is `unknown`. In a session, only a stop permits that outcome, a whole
 * request timeout later, unless the session itself is gone.
 */
export class Pops implements Scenario {
  readonly #accepted = new Set<string>()
  readonly #delivered = new Set<string>()
  #unknown = 0

  async library(client: LibraryClient): Promise<void> {
    const { host, db } = client
    const task = `task-${host.unique()}`
    const push = host.random.chance(0.5) ? db.list(LIST).push(task) : db.sortedSet(SORTED).set(task, 1)
    const pushing = host
      .attempt<unknown>('push', push)
      .then((result) => result instanceof CommandError || this.#accepted.add(task))
    await Promise.all([pushing, this.#pop(client)])
  }

  async checkStore(inspector: Inspector): Promise<void> {
    const left = show(await inspector.retryUntilDone(['LRANGE', LIST, 0, -1], ['ZRANGE', SORTED, 0, -1]))
    for (const task of left.match(/task-[a-z]+\d+\.\d+/g) ?? []) this.#deliver(task)
    const lost = this.#accepted.difference(this.#delivered)
    if (lost.size > this.#unknown)
      throw new Violation('Jobs', `${[...lost]} are lost, by ${this.#unknown} unknown pops`)
  }

  async #pop({ host, db, hasSession, requestTimeoutMs }: LibraryClient): Promise<void> {
    const { random, process, world } = host
    const stop = new AbortController()
    let stoppedMs = Number.POSITIVE_INFINITY
    const abort = () => {
      stoppedMs = process.now()
      stop.abort()
    }
    if (random.chance(0.5)) process.after(random.pick([0.02, 5, 200]) * random.next(), abort)
    const worker = db.withSignal(stop.signal)
    const pops = [
      () => worker.list(LIST).shift(),
      () => worker.list(LIST).pop(),
      async () => (await worker.sortedSet(SORTED).shift())?.[0] ?? null,
    ]
    const startMs = process.now()
    const unlessAborted = (error: CommandError) => (error.code === ErrorCode.aborted ? error : Promise.reject(error))
    const task = await host.attempt('pop', random.pick(pops)().catch(unlessAborted))
    if (typeof task === 'string') {
      this.#deliver(task)
      if (stop.signal.aborted) world.counters.add('tasks delivered after an abort')
      if (process.now() > startMs + requestTimeoutMs) world.counters.add('tasks delivered after the timeout')
    } else if (task?.outcome === 'unknown') {
      this.#unknown++
      const gaveUp = task.code === ErrorCode.aborted || task.code === ErrorCode.timeout
      if (hasSession && gaveUp && process.now() < stoppedMs + requestTimeoutMs)
        throw new Violation('Jobs', `a pop of ${host.name} gives up on its element: ${task.message}`)
    }
  }

  #deliver(task: string): void {
    if (this.#delivered.has(task)) throw new Violation('Jobs', `${task} is delivered twice`)
    this.#delivered.add(task)
  }
}
