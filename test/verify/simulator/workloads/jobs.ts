import { ResultOutcome, readResult } from '../../../../src/store/encoding/command-results.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import { missingScope, withScope } from '../../../../src/store/encoding/script-command.ts'
import type { Random } from '../../../support/random.ts'
import { Violation } from '../checks/violation.ts'
import { replyOf, script } from './scripts.ts'
import type { KeyWorkload, Step } from './string-clients.ts'

const QUEUE = '~jobs'
/** This script also touches an undeclared key, so it is rolled back and runs again. */
const TAKE = "local jobs = redis.call('rpop', KEYS[1], ARGV[1]) redis.call('incr', ARGV[2]) return jobs"

/** A job queue. Each job is popped at most once, and is lost only by a worker that got no response. */
export class Jobs implements KeyWorkload {
  /** The jobs whose push was acknowledged, and the jobs that a worker has received. */
  readonly #accepted = new Set<string>()
  readonly #taken = new Set<string>()
  /** How many jobs may have been popped by workers that got no response. */
  #open = 0

  draw(random: Random, unique: string): Step {
    const count = 1 + random.below(60)
    if (random.chance(0.5)) return this.#add(Array.from({ length: count }, (_, i) => `${unique}/${i}`))
    this.#open += count
    const take = dataCommand('rpop', [QUEUE], [String(count)], 2)
    return this.#take(random.chance(0.7) ? take : script(TAKE, [QUEUE], [String(count), '~workers']), count)
  }

  #add(jobs: readonly string[]): Step {
    return {
      command: dataCommand('lpush', [QUEUE], jobs, 2),
      onResult: () => {
        for (const job of jobs) this.#accepted.add(job)
        return null
      },
    }
  }

  #take(command: Uint8Array, count: number): Step {
    return {
      command,
      refused: () => {
        this.#open -= count
      },
      onResult: (result) => {
        if (readResult(result).outcome === ResultOutcome.undeclared) {
          return this.#take(withScope(command, missingScope(result)), count)
        }
        this.#open -= count
        for (const job of jobsIn(result)) {
          if (this.#taken.has(job)) throw new Violation('Jobs', `${job} was taken twice`)
          this.#taken.add(job)
        }
        return null
      },
    }
  }

  last(): Step {
    return {
      command: dataCommand('lrange', [QUEUE], ['0', '-1'], 2),
      onResult: (result) => {
        const left = new Set(jobsIn(result))
        const again = [...left].filter((job) => this.#taken.has(job))
        if (again.length > 0) throw new Violation('Jobs', `${again} were taken, and are there`)
        const lost = [...this.#accepted].filter((job) => !left.has(job) && !this.#taken.has(job))
        if (lost.length <= this.#open) return null
        throw new Violation('Jobs', `${lost.length} are gone, and ${this.#open} may have been taken`)
      },
    }
  }
}

function jobsIn(result: Uint8Array): string[] {
  return replyOf(result).match(/~\d+\/\d+/g) ?? []
}
