import { ResultOutcome, readResult, readTransactionResult } from '../../../../src/store/encoding/command-results.ts'
import { getCommand, sequenceCommand } from '../../../../src/store/encoding/commands.ts'
import { setCommand } from '../../../../src/store/encoding/string-commands.ts'
import type { Random } from '../../../support/random.ts'
import { Violation } from '../checks/violation.ts'
import type { World } from '../cluster/world.ts'
import { replyOf, script } from './scripts.ts'
import type { KeyWorkload, Step } from './string-clients.ts'

/** The maximum TTL of a key. */
export const LONGEST_MS = 1500

/** How early a key may expire by the agreed time, plus how far that differs from the true time. */
const EARLY_MS = 200 + 20

const LOCKS = [0, 1, 2, 3, 4, 5].map((i) => `~lock${i}`)

const TAKE = `return redis.call('set', KEYS[1], ARGV[1], 'nx', 'px', ARGV[2]) and 1 or 0`
const RELEASE = `if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0`
const EXTEND = `if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('pexpire', KEYS[1], ARGV[2])`

/** A holder without a response after this fraction of the TTL retries at another replica, before its lock expires. */
const TIMEOUT_FRACTION = 0.25

/** The maximum delay before that retry. There is a delay because the holder may be refused immediately. */
const MOMENT_MS = 50

/** An acknowledged acquisition of a lock. */
interface Lease {
  readonly lock: string
  readonly owner: string
  /** The TTL that the holder sets, each time. */
  readonly inMs: number
  /**
   * An extension got no response, and may be applied at any time. The holder keeps the lock longer, to provoke that.
   */
  readonly awaitsLate: boolean
  /** The holder acquired the lock before this time, in true ms. */
  readonly respondedMs: number
  /** The holder has the lock until this time, or releases it then. */
  untilMs: number
}

/** Locks as Redis clients acquire them: set if absent, with a TTL. No lock has two holders at a time. */
export class Locks implements KeyWorkload {
  readonly #world: Pick<World, 'counters' | 'time'>
  readonly #leases: Lease[] = []

  constructor(world: Pick<World, 'counters' | 'time'>) {
    this.#world = world
  }

  draw(random: Random, owner: string): Step {
    const { counters, time } = this.#world
    const lock = random.pick(LOCKS)
    const inMs = drawTtl(random)
    const untilMs = time.now + inMs
    const isScript = random.chance(0.3)
    return {
      command: isScript
        ? script(TAKE, [lock], [owner, String(inMs)])
        : setCommand(lock, owner, { onlyIf: 'absent', ttl: { inMs } }),
      onResult: (result) => {
        if (isScript ? replyOf(result) !== ':1' : readResult(result).outcome !== ResultOutcome.done) return null
        counters.add('locks taken')
        return this.#took({ lock, owner, inMs, awaitsLate: false, respondedMs: time.now, untilMs }, random)
      },
    }
  }

  #took(lease: Lease, random: Random): Step | null {
    this.#leases.push(lease)
    if (!lease.awaitsLate && random.chance(0.3)) return null
    const leftMs = Math.max(0, lease.untilMs - this.#world.time.now)
    const afterMs = random.next() * (lease.awaitsLate ? leftMs / 2 : leftMs)
    const extends_ = random.chance(lease.awaitsLate ? 0.95 : 0.6)
    return extends_ ? this.#extend(lease, afterMs, random) : this.#release(lease, afterMs)
  }

  /** Extends the lock, usually before it expires. In that case it must still be held. */
  #extend(lease: Lease, afterMs: number, random: Random): Step {
    const { counters, time } = this.#world
    const { inMs, untilMs } = lease
    const sentMs = time.now + afterMs
    lease.untilMs = Math.min(untilMs, sentMs)
    let isGivenUp = false
    const proceed = () => {
      isGivenUp = true
      if (time.now >= untilMs) return null
      counters.add('locks extended again')
      return this.#extend({ ...lease, awaitsLate: true, untilMs }, random.next() * MOMENT_MS, random)
    }
    return {
      afterMs,
      timeoutMs: TIMEOUT_FRACTION * inMs,
      command: script(EXTEND, [lease.lock], [lease.owner, String(inMs)]),
      onResult: (result) => {
        if (isGivenUp) return null
        // The replica lacked the agreed time.
        if (replyOf(result).startsWith('-')) return proceed()
        if (!this.#wasHeld(lease, untilMs, result)) return null
        counters.add('locks extended')
        return this.#took({ ...lease, respondedMs: time.now, untilMs: sentMs + inMs }, random)
      },
      onNoResponse: proceed,
    }
  }

  #release(lease: Lease, afterMs: number): Step {
    const { counters, time } = this.#world
    const { lock, owner, untilMs } = lease
    lease.untilMs = Math.min(untilMs, time.now + afterMs)
    return {
      afterMs,
      command: script(RELEASE, [lock], [owner]),
      onResult: (result) => {
        if (this.#wasHeld(lease, untilMs, result)) counters.add('locks released')
        return null
      },
    }
  }

  /** Returns whether the holder still had the lock, which it must have until `untilMs`. */
  #wasHeld({ lock, owner }: Lease, untilMs: number, result: Uint8Array): boolean {
    const { now } = this.#world.time
    const reply = replyOf(result)
    if (reply === ':0' && now < untilMs - EARLY_MS) {
      throw new Violation('TTLs', `${owner} has lost ${lock} ${untilMs - now} ms too early`)
    }
    return reply === ':1'
  }

  last(): Step {
    return {
      command: sequenceCommand(LOCKS.map((key) => getCommand(key))),
      onResult: (result) => {
        const { results } = readTransactionResult(result)
        const late = LOCKS.filter((_, i) => results[i]?.outcome !== ResultOutcome.absent)
        if (late.length > 0) throw new Violation('TTLs', `${late} should have expired long ago`)
        this.#checkLeases()
        return null
      },
    }
  }

  #checkLeases(): void {
    for (const [i, a] of this.#leases.entries()) {
      for (const b of this.#leases.slice(0, i)) {
        if (a.lock !== b.lock || a.owner === b.owner || mayFollow(a, b) || mayFollow(b, a)) continue
        throw new Violation('TTLs', `two holders at a time: ${JSON.stringify([a, b])}`)
      }
    }
  }
}

/** Whether `next` may have acquired the lock after `lease` had ended. */
function mayFollow(lease: Lease, next: Lease): boolean {
  return next.respondedMs >= lease.untilMs - EARLY_MS
}

/** Returns a random TTL, in ms. */
export function drawTtl(random: Random): number {
  return 50 + random.below(LONGEST_MS - 50)
}
