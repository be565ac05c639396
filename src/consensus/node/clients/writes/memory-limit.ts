import type { StateMachine } from '../../../execution/machine.ts'
import type { Metrics } from '../../../metrics/metrics.ts'
import type { Membership } from '../../../protocol/membership.ts'
import { MAX_MEMORY_LIMIT_BYTES, RESERVE } from '../../../system/memory.ts'
import type { Logger } from '../../base/logger.ts'
import type { Requester } from '../../base/requests.ts'
import type { TurnPart } from '../../base/turn-part.ts'

/** The message for a full cluster, in the log and in the status. */
export const MEMORY_FULL = 'the memory limit is reached: writes that add data are refused'

/**
 * The cluster is reported as full when less than the first fraction of the limit is free, because the last write rarely
 * fits exactly. It stays so until the second fraction is free.
 */
const FULL = 1 / 100
const RECOVERED = 1 / 20

/**
 * The memory limit of the cluster as one replica knows it, across epochs: the smallest limit among the members, which
 * send theirs in every heartbeat. A member that is down counts with its last limit, because it has to load the state
 * when it returns. That limit is forgotten when the member is removed, or when this replica restarts.
 */
export class MemoryLimit implements TurnPart {
  readonly #machine: Pick<StateMachine, 'sizes'>
  readonly #logger: Logger
  readonly #configuredBytes: number
  #ownBytes: number
  /** The limits of the other members, by id. */
  readonly #peers = new Map<number, number>()
  #bytes: number
  #wasFull = false

  constructor(machine: Pick<StateMachine, 'sizes'>, logger: Logger, bytes = MAX_MEMORY_LIMIT_BYTES) {
    this.#machine = machine
    this.#logger = logger
    this.#configuredBytes = this.#ownBytes = this.#bytes = bytes
  }

  /** The limit of the cluster. */
  get bytes(): number {
    return this.#bytes
  }

  /** The limit of this replica. */
  get ownBytes(): number {
    return this.#ownBytes
  }

  /** The bytes left below the limit: negative above it, and infinite if the machine does not report its size. */
  get freeBytes(): number {
    const liveBytes = this.#machine.sizes?.liveBytes
    return liveBytes === undefined ? Number.POSITIVE_INFINITY : this.#bytes - liveBytes
  }

  /** See `Requests.setMemoryLimit`. */
  setOwn(bytes: number | null): void {
    this.#ownBytes = Math.min(bytes ?? this.#configuredBytes, MAX_MEMORY_LIMIT_BYTES)
    this.#update()
  }

  /** Records the limit in a member's heartbeat; 0 stands for none. */
  heard(id: number, bytes: number): void {
    if (bytes === 0 || this.#peers.get(id) === bytes) return
    this.#peers.set(id, bytes)
    this.#update()
  }

  /** Forgets the limits of replicas that are no longer members. */
  keepOnly({ members }: Membership): void {
    for (const id of this.#peers.keys()) if (!members.some((member) => member.id === id)) this.#peers.delete(id)
    this.#update()
  }

  /** Logs when the cluster becomes full, and when it has room again. */
  poll(): void {
    const isFull = this.#isFull
    if (isFull === this.#wasFull) return
    this.#wasFull = isFull
    this.#logger.warn(this.#logFields, isFull ? MEMORY_FULL : 'the state is below the memory limit again')
  }

  /** Whether the state is at the limit, or has not moved well below it since. */
  get #isFull(): boolean {
    return this.freeBytes < (this.#wasFull ? RECOVERED : FULL) * this.#bytes
  }

  get metrics(): Pick<Metrics, 'liveBytes' | 'memoryLimitBytes' | 'ownMemoryLimitBytes' | 'memoryFull'> {
    const liveBytes = this.#machine.sizes?.liveBytes ?? null
    return {
      liveBytes,
      memoryLimitBytes: liveBytes === null ? null : this.#bytes,
      ownMemoryLimitBytes: liveBytes === null ? null : this.#ownBytes,
      memoryFull: Number(this.#isFull),
    }
  }

  get #logFields(): object {
    return { liveBytes: this.#machine.sizes?.liveBytes, limitBytes: this.#bytes }
  }

  #update(): void {
    const bytes = Math.min(this.#ownBytes, ...this.#peers.values())
    if (bytes === this.#bytes) return
    this.#bytes = bytes
    const [member = 'this replica'] = [...this.#peers].find(([, limit]) => limit === bytes) ?? []
    this.#logger.info({ ...this.#logFields, member }, 'memory limit of the cluster changed')
  }
}

/** The growth that one attempt to execute a group may cause. */
export interface Grant {
  readonly bytes: number
  /** The most that any attempt would get now. A write that needs more fails with `memory_full`, and is not resent. */
  readonly room: number
}

/** Decides how much the groups that this replica accepts may grow the state. */
export interface GrowthGrants {
  /**
   * Reserves growth for an attempt to execute a group that writes. Returns null if the attempt should wait until
   * another one has ended. A first attempt does not wait: it gets no growth, and is resent if it needs some.
   *
   * @param wanted the bytes with which the attempt will probably not halt
   * @param needed the bytes without which it will halt at once; 0 if that is unknown
   * @param likely the extra bytes that earlier groups of the client have needed
   */
  grant(wanted: number, needed: number, requester: Requester, likely?: number): Grant | null
  /**
   * Called once for each grant, when its attempt has executed or never will here.
   *
   * @param growth the net growth that the attempt caused, which is negative if it freed memory
   */
  release(grant: Grant, growth: number, requester: Requester): void
}

/**
 * A client may owe this fraction of the reserve that is left. So any number of clients leave some for the next one. It
 * is less than one over the maximum number of members, all of which lend at the same time.
 */
const CREDIT = 1 / 16

export const UNLIMITED_GRANT: Grant = { bytes: Number.POSITIVE_INFINITY, room: Number.POSITIVE_INFINITY }

/**
 * Far below the limit, an attempt gets extra growth, so that a small command with a large effect does not halt. It gets
 * this fraction of what is left of half the member's share, up to a cap. So any number of groups leave the other half.
 */
const EXTRA = 1 / 64
const MAX_EXTRA_BYTES = 4 << 20

/** The fraction for a client whose groups have needed more than that. */
const LIKELY_EXTRA = 1 / 8

/**
 * Enforces the memory limit at admission. The growth that an attempt may cause is reserved until it has executed. Each
 * of n members reserves at most 1/n of the free room, so together they stay below the limit without asking each other.
 * The exception is one write that needs more than that share and still fits: it runs while nothing else is reserved.
 */
export class Reservations implements GrowthGrants {
  readonly #limit: Pick<MemoryLimit, 'bytes' | 'freeBytes'>
  readonly #members: number
  #reservedBytes = 0
  /** The open grants that may draw on a credit, and their sum for each credit, so that none is lent twice. */
  readonly #loans = new Set<Grant>()
  readonly #lentBytes = new WeakMap<object, number>()
  /** A write waits for room. Until the earlier attempts have ended, nothing is reserved, or it could wait forever. */
  #isAwaited = false

  constructor(limit: Pick<MemoryLimit, 'bytes' | 'freeBytes'>, members: number) {
    this.#limit = limit
    this.#members = members
  }

  grant(wanted: number, needed: number, { credit }: Requester, likely = 0): Grant | null {
    const { freeBytes } = this.#limit
    if (freeBytes === Number.POSITIVE_INFINITY || credit === 'unlimited') return UNLIMITED_GRANT
    const owedBytes = credit === undefined ? null : Math.min(credit.owedBytes, Math.max(-freeBytes, 0))
    const room = this.#available(freeBytes, 1, owedBytes)
    if (this.#isAwaited) {
      if (needed === 0) return this.#reserve(0, room)
      if (this.#reservedBytes > 0) return null
      this.#isAwaited = false
    }
    const spare = freeBytes / this.#members / 2 - this.#reservedBytes - wanted
    if (spare > 0 && needed <= wanted) {
      const extra = Math.max(Math.min(EXTRA * spare, MAX_EXTRA_BYTES), Math.min(LIKELY_EXTRA * spare, likely))
      return this.#reserve(wanted + Math.floor(extra), room)
    }
    const debt = credit === undefined ? null : (owedBytes ?? 0) + (this.#lentBytes.get(credit) ?? 0)
    const share = this.#available(freeBytes, this.#members, debt, this.#members * this.#reservedBytes)
    if (needed <= share || needed > room) return this.#lend(this.#reserve(Math.min(wanted, share), room), credit)
    if (this.#reservedBytes === 0) return this.#lend(this.#reserve(needed, room), credit)
    this.#isAwaited = true
    return null
  }

  release(grant: Grant, growth: number, { credit }: Requester): void {
    if (grant === UNLIMITED_GRANT) return
    this.#reservedBytes -= grant.bytes
    if (typeof credit !== 'object') return
    if (this.#loans.delete(grant)) this.#lentBytes.set(credit, (this.#lentBytes.get(credit) ?? 0) - grant.bytes)
    // Only what is above the limit is owed.
    credit.owedBytes = Math.max(Math.min(credit.owedBytes + growth, -this.#limit.freeBytes), 0)
  }

  /**
   * Returns one of `parts` equal parts of the free bytes, plus what the client may borrow from the reserve.
   *
   * @param freeBytes negative if the reserve is in use
   * @param owedBytes null for a client without credit
   * @param openBytes what all members have reserved, if each has as much as this one. It counts twice against the
   * reserve, so that open loans take at most half of it: no member sees those of the others, and all keep lending.
   */
  #available(freeBytes: number, parts: number, owedBytes: number | null, openBytes = 0): number {
    const reserveBytes = RESERVE * this.#limit.bytes + Math.min(freeBytes - 2 * openBytes, 0)
    const borrowed = owedBytes === null ? 0 : Math.max(CREDIT * reserveBytes - owedBytes, 0)
    return Math.floor(Math.max(freeBytes - openBytes, 0) / parts + borrowed)
  }

  #lend(grant: Grant, credit: object | undefined): Grant {
    if (credit === undefined) return grant
    this.#loans.add(grant)
    this.#lentBytes.set(credit, (this.#lentBytes.get(credit) ?? 0) + grant.bytes)
    return grant
  }

  #reserve(bytes: number, room: number): Grant {
    this.#reservedBytes += bytes
    return { bytes, room }
  }
}
