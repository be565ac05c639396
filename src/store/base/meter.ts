import { type Allowance, type Excess, NO_LIMITS, type Resource } from '../../consensus/execution/allowance.ts'

/** The cost of finding or visiting one element or key, in ns. */
const VISIT_WORK = 100
/** The cost of writing or removing one element or key, in ns. */
const WRITE_WORK = 500
/** The cost of comparing, copying or hashing one byte, in ns. */
const BYTE_WORK = 1
/** The cost of each byte of a key beyond the first KiB, in all the comparisons of a change of the indexes, in ns. */
const INDEX_BYTE_WORK = 20
const SHORT_KEY_BYTES = 1024
/** The memory of one undo log entry, without the bytes that it holds. */
const UNDO_BYTES = 64

/**
 * Thrown by the {@link Meter}. It unwinds the whole command, script or transaction, which is then rolled back. Only
 * `Applier.apply` may catch it.
 */
export class AllowanceExceeded extends Error implements Excess {
  readonly resource: Resource
  readonly needed: number

  constructor(resource: Resource, needed: number) {
    super(`the command exceeded its allowance of ${resource}`)
    this.resource = resource
    this.needed = needed
  }
}

/**
 * Counts what the current command uses, and stops it at its allowance. Only primitives charge it (the keyspace, the
 * trees, the reply writer, scratch memory and Lua), so a command handler cannot forget to.
 *
 * All replicas must stop at the same point. So a charge may depend on elements and their bytes, but never on page
 * layout, caches, snapshots, or whether a client is waiting for the result.
 */
class Meter {
  /** The work so far, in ns. */
  work = 0
  /** The transient memory that is reserved now, in bytes. */
  memory = 0
  /** The highest value of {@link memory} during the command. It is only reported, never enforced. */
  peakMemory = 0
  /** The part of {@link memory} that {@link releaseScratch} returns. */
  #scratch = 0
  #allowance: Allowance = NO_LIMITS
  #isSingle = false

  get allowance(): Allowance {
    return this.#allowance
  }

  /** @param isSingle whether the command is one data command, and not a script or a transaction */
  begin(allowance: Allowance, isSingle = false): void {
    this.#allowance = allowance
    this.#isSingle = isSingle
    this.work = 0
    this.memory = this.peakMemory = 0
    this.#scratch = 0
  }

  /** Lifts the limits, because snapshots, restores and listeners use the same primitives between commands. */
  end(): void {
    this.#allowance = NO_LIMITS
  }

  /** Charges work, in ns. */
  spend(work: number): void {
    this.work += work
    if (this.work > this.#allowance.work) throw new AllowanceExceeded('work', this.work)
  }

  /** Charges for finding or visiting one element of this size. */
  visit(bytes: number): void {
    this.spend(VISIT_WORK + BYTE_WORK * bytes)
  }

  /** Charges for writing or removing one element of this size. Call it before the change. */
  write(bytes: number): void {
    this.spend(WRITE_WORK)
    this.reserve(UNDO_BYTES + bytes)
  }

  /**
   * Charges for the searches in the sorted indexes (of keys, and of the timers of hashes) when a key of this length
   * gets another record. Only some replicas have the first, so the charge assumes long common prefixes in both.
   */
  reindex(keyBytes: number): void {
    if (keyBytes > SHORT_KEY_BYTES) this.spend(INDEX_BYTE_WORK * (keyBytes - SHORT_KEY_BYTES))
  }

  /** Charges for allocating and filling transient memory. Call it before the allocation. */
  reserve(bytes: number): void {
    this.memory += bytes
    if (this.memory > this.peakMemory) this.peakMemory = this.memory
    if (this.memory > this.#allowance.memory) throw new AllowanceExceeded('memory', this.memory)
    this.spend(BYTE_WORK * bytes)
  }

  /** Returns reserved memory that the command no longer holds, such as the reply to one call of a script. */
  release(bytes: number): void {
    this.memory -= bytes
  }

  /** Like {@link reserve}, for memory that is held only until the current data command ends. */
  reserveScratch(bytes: number): void {
    this.#scratch += bytes
    this.reserve(bytes)
  }

  /** Returns scratch memory; by default all of it, at the end of a data command. */
  releaseScratch(bytes: number = this.#scratch): void {
    this.memory -= bytes
    this.#scratch -= bytes
  }

  /** Checks the size of the reply so far, or the net growth at the end of the command, in bytes. */
  check(resource: 'reply' | 'growth', bytes: number): void {
    if (bytes > this.#allowance[resource]) throw new AllowanceExceeded(resource, bytes)
  }

  /**
   * Announces that the data command will grow the state by at least this much. If no other command follows that could
   * make up for it, a command without room stops here, before it has built its value.
   */
  willGrow(bytes: number): void {
    if (this.#isSingle) this.check('growth', bytes)
  }

  /** Like {@link willGrow}, for the size of the reply. The reply to a call of a script has no such limit. */
  willReply(bytes: number): void {
    if (this.#isSingle) this.check('reply', bytes)
  }

  /** Runs code that uses the primitives for something that differs between replicas, such as notifying listeners. */
  unmetered<T>(run: () => T): T {
    const { work, memory } = this
    const scratch = this.#scratch
    const allowance = this.#allowance
    this.#allowance = NO_LIMITS
    try {
      return run()
    } finally {
      this.work = work
      this.memory = memory
      this.#scratch = scratch
      this.#allowance = allowance
    }
  }
}

/** Commands never overlap, so all stores of a thread share one meter. */
export const meter: Meter = new Meter()
