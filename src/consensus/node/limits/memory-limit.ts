import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { Membership } from '../../../core/protocol/membership.ts'
import type { DataLimits } from '../../../core/protocol/messages.ts'
import type { StateMachine } from '../../execution/machine.ts'
import { less } from '../../flow/miscounts.ts'
import { DISK_SHARES } from '../../system/disk-shares.ts'
import { MAX_MEMORY_LIMIT_BYTES, RESERVE } from '../../system/memory.ts'
import type { Logger } from '../base/logger.ts'
import { UNDERSIZED } from '../base/not-ready.ts'
import type { Requester } from '../base/requests.ts'
import type { TurnPart } from '../base/turn-part.ts'

/** The message for a full cluster, in the log and in the status. */
export const MEMORY_FULL = 'the memory limit is reached: writes that add data are refused'

const ABOVE_DISK = 'the configured memory limit exceeds an eighth of the disk, so checkpoints may not fit'

/**
 * The cluster is reported as full when less than the fraction `FULL` of the limit is free, because the last write
 * rarely fits exactly. It stays so until the fraction `RECOVERED` is free.
 */
const FULL = 1 / 100
const RECOVERED = 1 / 20

/**
 * While the quorum needs a member whose disk is too small for the data, the data may grow to this multiple of that
 * member's limit. A disk's limit is an eighth of its size, so the data may then take a fifth.
 */
const STRETCH = 8 / 5

/** A member that has sent no heartbeat for this long is down. The silence during a change of epoch is shorter. */
const SILENCE_MS = 3000

export interface MemoryLimitOptions {
  /** The limit on the size of the state that the operator has configured; null for the default. */
  readonly memoryLimitBytes: number | null
  /** The default limit: the largest state that fits into the memory. A small disk lowers it. */
  readonly defaultMemoryLimitBytes: number
  readonly space?: { readonly totalBytes?: number }
}

/**
 * The memory limit of the cluster as one replica knows it, across epochs: the smallest limit among the members, which
 * send theirs in every heartbeat. A member that is down counts with its last limit, because it has to load the state
 * when it returns. That limit is forgotten when the member is removed, or when this replica restarts.
 *
 * Some writes may exceed the limit by a fraction of it, the reserve. A small disk lowers the limit of its member. If
 * the data exceed that limit and its reserve, the disk is undersized. Its limit is then ignored while a majority has
 * room, because refusing writes would not make the data fit there. While the quorum needs that member, {@link STRETCH}
 * times its limit applies, so that the disk does not fill up.
 */
export class MemoryLimit implements TurnPart {
  /** The limits that this replica sends in heartbeats, in bytes. `diskLimit` is 0 unless its disk sets its limit. */
  readonly own = { memoryLimit: 0, diskLimit: 0 }
  /** The ids of the members whose disks are undersized, and whether this replica is one of them. */
  undersized: readonly number[] = []
  isUndersized = false
  /** The member whose limit applies, and whether its disk sets that limit. */
  setBy = { id: -1, disk: false }
  readonly #machine: Pick<StateMachine, 'sizes'>
  readonly #logger: Logger
  readonly #options: MemoryLimitOptions
  /** The limit that {@link setOwn} has set. */
  #overrideBytes: number | null = null
  #ownBytes = 0
  #source: 'configuration' | 'memory' | 'disk' = 'memory'
  /** The size of the volume from which the own limit was derived. */
  #diskBytes: number | undefined
  /** Why the own limit is unsafe; null if it is not. */
  warning: string | null = null
  /** The limits of the other members, by id. */
  readonly #peers = new Map<number, DataLimits>()
  /** The time of the last poll, which also serves as the arrival time of heartbeats in `#heardMs`. */
  #nowMs = 0
  readonly #heardMs = new Map<number, number>()
  #id = -1
  #quorums = { replicas: 1, slow: 1 }
  /** Up to this size of the data, no disk is undersized. */
  #fitsAllBytes = 0
  #bytes = 0
  #wasFull = false

  constructor(machine: Pick<StateMachine, 'sizes'>, logger: Logger, options: MemoryLimitOptions) {
    this.#machine = machine
    this.#logger = logger
    this.#options = options
    this.#deriveOwn()
  }

  /** The limit of the cluster. */
  get bytes(): number {
    return this.#bytes
  }

  /** The limit of this replica: the explicit one, or else the one that follows from its memory and its disk now. */
  get ownBytes(): number {
    this.#deriveOwn()
    return this.#ownBytes
  }

  /** The bytes left below the limit: negative above it, and infinite if the machine does not report its size. */
  get freeBytes(): number {
    const liveBytes = this.#machine.sizes?.liveBytes
    return liveBytes === undefined ? Number.POSITIVE_INFINITY : this.#bytes - liveBytes
  }

  /** Overrides the limit of this replica until it restarts. Null restores the configured or the default limit. */
  setOwn(bytes: number | null): void {
    this.#overrideBytes = bytes
    this.#deriveOwn()
  }

  #deriveOwn(): void {
    const { memoryLimitBytes, defaultMemoryLimitBytes, space } = this.#options
    const diskBytes = space?.totalBytes
    const capBytes = Math.floor(DISK_SHARES.data * (diskBytes ?? Number.POSITIVE_INFINITY))
    const explicitBytes = this.#overrideBytes ?? memoryLimitBytes
    const limitBytes = Math.min(explicitBytes ?? Math.min(defaultMemoryLimitBytes, capBytes), MAX_MEMORY_LIMIT_BYTES)
    this.#diskBytes = diskBytes
    this.#source = explicitBytes !== null ? 'configuration' : limitBytes === capBytes ? 'disk' : 'memory'
    this.warning = this.#machine.sizes !== undefined && limitBytes > capBytes ? ABOVE_DISK : null
    if (this.#machine.sizes !== undefined && limitBytes !== this.#ownBytes) {
      this.#logger.info({ limitBytes, source: this.#source }, 'memory limit of this replica set')
      if (this.warning !== null) this.#logger.warn({ limitBytes, diskBytes }, this.warning)
    }
    this.own.memoryLimit = Math.min(explicitBytes ?? defaultMemoryLimitBytes, MAX_MEMORY_LIMIT_BYTES)
    this.own.diskLimit = this.#source === 'disk' ? capBytes : 0
    this.#ownBytes = limitBytes
    this.#bytes ||= limitBytes
    this.#update()
  }

  /** Throws an `EpaxosError` with code `bad_change` if a learner would lower the limit to less than the data. */
  checkLearner(address: string, limitBytes = Number.POSITIVE_INFINITY): void {
    const liveBytes = this.#machine.sizes?.liveBytes ?? 0
    if (limitBytes >= Math.min(liveBytes, this.#bytes)) return
    const what = `the replica at ${address} has a memory limit of ${limitBytes} bytes, but the data take ${liveBytes}`
    const remedy = 'give it enough memory, a volume of eight times the data, and no lower --memory-limit-bytes'
    throw new EpaxosError(ErrorCode.badChange, `${what}: ${remedy}`)
  }

  heard(id: number, { memoryLimit, diskLimit }: DataLimits): void {
    this.#heardMs.set(id, this.#nowMs)
    const known = this.#peers.get(id)
    if (memoryLimit === 0 || (known?.memoryLimit === memoryLimit && known.diskLimit === diskLimit)) return
    this.#peers.set(id, { memoryLimit, diskLimit })
    this.#update()
  }

  /** Forgets the limits of replicas that are no longer members. */
  keepOnly({ members, quorums }: Membership, ownId: number): void {
    this.#id = ownId
    this.#quorums = quorums
    for (const id of this.#peers.keys()) if (!members.some((member) => member.id === id)) this.#peers.delete(id)
    this.#update()
  }

  /** Follows changes in the size of the volume or the data. Logs when the cluster becomes full, or has room again. */
  poll(nowMs: number): void {
    this.#nowMs = nowMs
    if (this.#options.space?.totalBytes !== this.#diskBytes) this.#deriveOwn()
    if (this.undersized.length > 0 || (this.#machine.sizes?.liveBytes ?? 0) > this.#fitsAllBytes) this.#update()
    const isFull = this.#isFull
    if (isFull === this.#wasFull) return
    this.#wasFull = isFull
    this.#logger.warn(this.#logFields, isFull ? MEMORY_FULL : 'the state is below the memory limit again')
  }

  /** Whether the state is at the limit, or has not moved well below it since. */
  get #isFull(): boolean {
    return this.freeBytes < (this.#wasFull ? RECOVERED : FULL) * this.#bytes
  }

  get metrics() {
    const liveBytes = this.#machine.sizes?.liveBytes ?? null
    return {
      liveBytes,
      memoryLimitBytes: liveBytes === null ? null : this.#bytes,
      ownMemoryLimitBytes: liveBytes === null ? null : this.#ownBytes,
      memoryLimitedByDisk: Number(liveBytes !== null && this.#source === 'disk'),
      memoryFull: Number(this.#isFull),
    }
  }

  get #logFields(): object {
    const { id: member, disk } = this.setBy
    return { liveBytes: this.#machine.sizes?.liveBytes, limitBytes: this.#bytes, member, disk }
  }

  #update(): void {
    const liveBytes = this.#machine.sizes?.liveBytes ?? 0
    const all = [[this.#id, this.own] as const, ...this.#peers]
    const disks = all.flatMap(([id, { diskLimit: bytes }]) => (bytes > 0 ? [{ id, bytes, disk: true }] : []))
    const exceeded = disks.filter(({ bytes }) => liveBytes > (1 + RESERVE) * bytes).map(({ id }) => id)
    this.#fitsAllBytes = (1 + RESERVE) * Math.min(...disks.map(({ bytes }) => bytes))
    const { replicas, slow } = this.#quorums
    this.undersized = replicas - exceeded.length >= slow ? exceeded : []
    const isUp = (id: number) => id === this.#id || this.#nowMs - (this.#heardMs.get(id) as number) < SILENCE_MS
    const missing = slow - all.filter(([id]) => isUp(id) && !exceeded.includes(id)).length
    const small = disks.filter(({ id }) => isUp(id) && exceeded.includes(id))
    const needed = small.sort((one, other) => other.bytes - one.bytes).slice(0, Math.max(missing, 0))
    const isUndersized = this.undersized.includes(this.#id)
    if (isUndersized && !this.isUndersized)
      this.#logger.warn({ liveBytes, diskBytes: this.#diskBytes }, UNDERSIZED.text)
    this.isUndersized = isUndersized
    const { bytes, ...setBy } = [
      ...disks.filter(({ id }) => !this.undersized.includes(id)),
      ...needed.map((one) => ({ ...one, bytes: Math.floor(STRETCH * one.bytes) })),
      ...all.map(([id, { memoryLimit: bytes }]) => ({ id, bytes, disk: false })),
    ].reduce((smallest, limit) => (limit.bytes < smallest.bytes ? limit : smallest))
    this.setBy = setBy
    if (bytes === this.#bytes) return
    this.#bytes = bytes
    this.#logger.info(this.#logFields, 'memory limit of the cluster changed')
  }
}

/** The growth of the state that one attempt to execute a group, the commands of one request, may cause. */
export interface Grant {
  readonly bytes: number
  /** The most bytes that any attempt would get now. A write that needs more gets `memory_full`, and is not resent. */
  readonly room: number
  /**
   * Set if a move may get more than `room`. A move is a write that takes an element from a queue. If this is set, the
   * move runs in an attempt of its own, so that the commands behind it cannot spend its grant.
   */
  readonly hasMoveRoom?: true
}

/** Decides how much the groups that this replica accepts may grow the state. */
export interface GrowthGrants {
  /**
   * Reserves growth for an attempt to execute a group that writes. An attempt halts at the write that exceeds its
   * grant, and the rest of its group is resent. Returns null if the attempt should wait until another one has ended. A
   * first attempt does not wait: it gets no growth, and is resent if it needs some.
   *
   * @param wanted the bytes with which the attempt will probably not halt
   * @param needed the bytes without which it will halt at once; 0 if that is unknown
   * @param likely the bytes beyond `wanted` that earlier groups of the client have needed
   * @param isMove the attempt has one write, which takes an element from a queue and has halted for lack of room
   */
  grant(wanted: number, needed: number, requester: Requester, likely?: number, isMove?: boolean): Grant | null
  /** Called once per grant, when its attempt has executed or never will here. The net `growth` may be negative. */
  release(grant: Grant, growth: number, requester: Requester): void
}

/**
 * A client whose `Requester` has `credit` may write into the reserve above the limit, and then owes those bytes. It may
 * owe this fraction of what is left of the reserve, so some is always left for the next client. All members lend at the
 * same time, so the fraction is less than 1/n for the largest cluster of n members.
 *
 * The idea is that of the dynamic thresholds in shared-memory switches (Choudhury and Hahne, 1998).
 */
const CREDIT = 1 / 16

/**
 * Only moves, by which the workers of a queue take their jobs, may use the whole reserve. For other writes, a client
 * may owe the larger of two amounts:
 *
 * - `LARGE_CREDIT` of what is left of the first `LARGE_LOANS` of the reserve;
 * - `SMALL_CREDIT` of what is left of the first `SMALL_LOANS` of the reserve.
 *
 * So even hundreds of clients that add jobs leave enough of the reserve for a new worker's first writes.
 */
const LARGE_LOANS = 1 / 2
const LARGE_CREDIT = 1 / 8
const SMALL_LOANS = 3 / 4
const SMALL_CREDIT = 1 / 256

/** A move gets this multiple of what it has needed, because its next attempt may find a larger element. */
const MOVE_FACTOR = 2

export const UNLIMITED_GRANT: Grant = { bytes: Number.POSITIVE_INFINITY, room: Number.POSITIVE_INFINITY }

/**
 * Far below the limit, an attempt gets extra growth, so that a small command with a large effect does not halt. Half of
 * this member's share of the free room is available for that. An attempt gets this fraction of what is left of that
 * half, up to `MAX_EXTRA_BYTES`.
 */
const EXTRA = 1 / 64
const MAX_EXTRA_BYTES = 4 << 20

/** The fraction instead of {@link EXTRA} for a client whose earlier groups have needed more extra growth. */
const LIKELY_EXTRA = 1 / 8

/**
 * Enforces the memory limit at admission. The growth that an attempt may cause is reserved until it has executed. Each
 * of n members reserves at most 1/n of the free room, so together they stay below the limit without asking each other.
 * The exception is one write that needs more than that share and still fits: it runs while nothing else is reserved. A
 * write that took much work may also exceed its grant, up to the free room, so that it need not run twice.
 */
export class Reservations implements GrowthGrants {
  /** The sum of the open grants. */
  reservedBytes = 0
  readonly #limit: Pick<MemoryLimit, 'bytes' | 'freeBytes'>
  readonly #members: number
  /** The open grants of clients with credit, and their sum for each client, so that no credit is lent twice. */
  readonly #loans = new Set<Grant>()
  readonly #lentBytes = new WeakMap<object, number>()
  /**
   * The net bytes that this replica's clients have freed lately. Any client may borrow them beyond its own credit: a
   * worker may pop a job through one connection, and record it through another.
   */
  #freedBytes = 0
  /** Whether a write waits for room. Nothing more is reserved until the open grants end, or it could wait forever. */
  #isAwaited = false

  constructor(limit: Pick<MemoryLimit, 'bytes' | 'freeBytes'>, members: number) {
    this.#limit = limit
    this.#members = members
  }

  grant(wanted: number, needed: number, { credit }: Requester, likely = 0, isMove = false): Grant | null {
    const { freeBytes } = this.#limit
    if (freeBytes === Number.POSITIVE_INFINITY || credit === 'unlimited') return UNLIMITED_GRANT
    const owedBytes = credit === undefined ? null : Math.min(credit.owedBytes, Math.max(-freeBytes, 0))
    const room = this.#available(freeBytes, 1, owedBytes, false)
    const moveRoom = freeBytes > 0 ? room : this.#available(freeBytes, 1, owedBytes, true)
    const hasMoveRoom = moveRoom > room && needed <= moveRoom
    const reserve = (bytes: number): Grant => {
      this.reservedBytes += bytes
      return hasMoveRoom ? { bytes, room, hasMoveRoom } : { bytes, room }
    }
    if (this.#isAwaited) {
      if (needed === 0) return reserve(0)
      if (this.reservedBytes > 0) return null
      this.#isAwaited = false
    }
    const spare = freeBytes / this.#members / 2 - this.reservedBytes - wanted
    if (spare > 0 && needed <= wanted) {
      const extra = Math.max(Math.min(EXTRA * spare, MAX_EXTRA_BYTES), Math.min(LIKELY_EXTRA * spare, likely))
      return reserve(wanted + Math.floor(extra))
    }
    const moves = isMove && hasMoveRoom
    const debt = credit === undefined ? null : (owedBytes ?? 0) + (this.#lentBytes.get(credit) ?? 0)
    const share = this.#available(freeBytes, this.#members, debt, moves, this.#members * this.reservedBytes)
    if (needed <= share || needed > (moves ? moveRoom : room)) {
      return this.#lend(reserve(Math.min(moves ? MOVE_FACTOR * needed : wanted, share)), credit)
    }
    if (this.reservedBytes === 0) return this.#lend(reserve(needed), credit)
    this.#isAwaited = true
    return null
  }

  release(grant: Grant, growth: number, { credit }: Requester): void {
    if (grant === UNLIMITED_GRANT) return
    this.reservedBytes = less(this.reservedBytes, grant.bytes, 'granted bytes')
    this.#freedBytes = Math.min(Math.max(this.#freedBytes - growth, 0), CREDIT * RESERVE * this.#limit.bytes)
    if (typeof credit !== 'object') return
    if (this.#loans.delete(grant)) this.#lentBytes.set(credit, (this.#lentBytes.get(credit) ?? 0) - grant.bytes)
    // A client owes at most the bytes by which the state exceeds the limit.
    credit.owedBytes = Math.max(Math.min(credit.owedBytes + growth, -this.#limit.freeBytes), 0)
  }

  /**
   * Returns one of `parts` equal parts of the free bytes, plus what the client may borrow from the reserve.
   *
   * @param freeBytes negative if the reserve is in use
   * @param owedBytes null for a client without credit
   * @param openBytes what all members have reserved, if each has as much as this member. No member sees the open grants
   *   of the others, so this estimate counts twice, and all grants take at most half of the reserve
   */
  #available(freeBytes: number, parts: number, owedBytes: number | null, isMove: boolean, openBytes = 0): number {
    const ownBytes = Math.max(freeBytes - openBytes, 0) / parts
    if (owedBytes === null) return Math.floor(ownBytes)
    const reserveBytes = RESERVE * this.#limit.bytes
    const usedBytes = Math.max(2 * openBytes - freeBytes, 0)
    let borrowed = CREDIT * (reserveBytes - usedBytes) - owedBytes
    if (!isMove) {
      const leftBytes = SMALL_LOANS * reserveBytes - usedBytes
      const creditBytes = Math.max(LARGE_CREDIT * (LARGE_LOANS * reserveBytes - usedBytes), SMALL_CREDIT * leftBytes)
      const freedBytes = Math.max(this.#freedBytes - openBytes / parts, 0)
      borrowed = Math.min(borrowed, leftBytes / this.#members, Math.max(creditBytes - owedBytes, 0) + freedBytes)
    }
    return Math.floor(ownBytes + Math.max(borrowed, 0))
  }

  #lend(grant: Grant, credit: object | undefined): Grant {
    if (credit === undefined) return grant
    this.#loans.add(grant)
    this.#lentBytes.set(credit, (this.#lentBytes.get(credit) ?? 0) + grant.bytes)
    return grant
  }
}
