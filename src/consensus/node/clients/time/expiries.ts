import { EpaxosError, ErrorCode } from '../../../../core/base/errors.ts'
import type { ExpiryCheck } from '../../../execution/allowance.ts'
import { seesDue } from '../../../execution/expiry-check.ts'
import { GroupReader } from '../../../execution/group-reader.ts'
import { encodeGroup, MAX_GROUP_BYTES, MAX_GROUP_COMMANDS } from '../../../execution/groups.ts'
import type { ExpiryChecks, MachineExpiries, StateMachine } from '../../../execution/machine.ts'
import type { PreparedGroup } from '../../../execution/prepare-group.ts'
import { refusalOf } from '../../../execution/user-code.ts'
import type { PartOptions } from '../../base/turn-part.ts'
import type { ReadGroup } from '../reads/read-groups.ts'
import type { AgreedTime } from './agreed-time.ts'
import type { DueRoundsParts } from './due-rounds.ts'
import { DueRounds, type Round } from './due-rounds.ts'

/**
 * Expiries are commands that remove keys past their TTL. A round, which is one proposal of expiries, has at most this
 * many, because clients wait while it executes.
 */
const ROUND = 200

/** If the round trip to the farthest member exceeds this, in ms, rounds are slow, so they grow in proportion. */
const FAR_MS = 25
const MAX_COMMANDS = 2000

/** A round ends after the command that makes it longer than this. */
const ROUND_BYTES = MAX_GROUP_BYTES / 4

/** The size limit for the expiries that precede a client's group (request) in its batch. It leaves room for headers. */
const MAX_BEFORE_BYTES = MAX_GROUP_BYTES - 1024

/** The maximum number of expiry times that are checked for one round. */
const MAX_CHECKS = 4000

/**
 * An expiry that another member has proposed advances this member's time by at most this much. With the error of the
 * agreed time, the median of the members' clocks, that stays within the 200 ms by which a key may expire early.
 */
const MAX_LEAD_MS = 120

export const NO_EXPIRIES: MachineExpiries = {
  nextMs: Number.POSITIVE_INFINITY,
  due: () => [],
  isExpireCommand: () => false,
  before: () => [],
}

/** `passedMs` is an agreed time that had certainly passed at the monotonic time `atMs`. */
export interface KnownTime {
  readonly passedMs: number
  readonly atMs: number
}

export interface ExpiriesParts extends DueRoundsParts {
  readonly options: DueRoundsParts['options'] &
    Pick<PartOptions, 'requestTimeoutMs'> & {
      readonly machine: Pick<StateMachine, 'timestamps'>
    }
  readonly time: Pick<AgreedTime, 'now' | 'passed' | 'latest'>
}

/**
 * Proposes the commands that expire keys, or whatever else is due in the state. Replicas execute commands in different
 * orders, so only a command can expire a key. If two members propose the same expiry, the second one has no effect.
 */
export class Expiries extends DueRounds<Uint8Array> {
  /**
   * The last known agreed time. While the time is unknown, it serves groups that are resent or come from the previous
   * epoch: they must not find a key whose expiry time had passed when they arrived.
   */
  lastKnown: KnownTime | null = null
  readonly #member: ExpiriesParts
  readonly #group = new GroupReader()
  /** The time up to which the last call of {@link before} has expired keys; null if no key had a TTL. */
  #beforeMs: number | null = null

  constructor(member: ExpiriesParts) {
    super(member, 'due')
    this.#member = member
  }

  get #expiries(): MachineExpiries {
    return this.#member.options.machine.timestamps?.expiries ?? NO_EXPIRIES
  }

  protected get nextMs(): number {
    return this.#expiries.nextMs
  }

  protected iterate(): Iterable<Uint8Array | null> {
    return this.#expiries.due(this.passedMs, (hash, expiresAt) => this.isMine(hash, expiresAt))
  }

  protected nextRound(next: () => Uint8Array | null | undefined): Round {
    const max = Math.min(ROUND * Math.max(this.#member.core.peers.farthestMs / FAR_MS, 1), MAX_COMMANDS)
    const commands: Uint8Array[] = []
    for (let checks = 0, bytes = 0; checks < MAX_CHECKS && commands.length < max && bytes < ROUND_BYTES; checks++) {
      const command = next()
      if (command === undefined) break
      if (command === null) continue
      commands.push(command)
      bytes += command.length
    }
    return { commands }
  }

  protected isOfRound(bytes: Uint8Array, start: number): boolean {
    return this.#expiries.isExpireCommand(bytes, start)
  }

  /**
   * The expiries that must execute before a client's group, because it accesses their keys. Null if there are none, or
   * if the group is malformed. Throws an `EpaxosError` with code `busy` if they do not fit, until rounds remove some.
   *
   * @param isRepeated the group is resent, or comes from the previous epoch
   */
  before(group: Uint8Array, isRepeated = false): Uint8Array | null {
    this.#beforeMs = null
    if (this.#expiries.nextMs === Number.POSITIVE_INFINITY) return null
    const passedMs = this.#withExpired(this.#passedMs(isRepeated))
    this.#beforeMs = passedMs
    return this.#due(group, passedMs)
  }

  /**
   * Returns the check that runs just before a group, and halts the group if it would see a key whose expiry time has
   * passed. Call {@link before} for the group first. Returns null if it needs no check, or the time is unknown.
   * @param isBlind commands that have not executed here may have made its keys due
   */
  checkFor(
    group: Uint8Array,
    { seenEntries }: PreparedGroup,
    isRepeated: boolean,
    isBlind = false,
  ): ExpiryCheck | null {
    if (seenEntries === 0) return null
    const passedMs = Math.floor(this.#beforeMs ?? this.#withExpired(this.#passedMs(isRepeated)))
    if (passedMs < 0) return null
    // Keys with the same expiry time must vanish together. So the check of a group with several keys follows the latest
    // expiry that has executed, `expiredUntilMs`. If that is already ahead of `passedMs`, the clocks were set back, and
    // following it would expire keys early.
    const follows = seenEntries > 1 && (this.#expiries.checks as ExpiryChecks).expiredUntilMs <= passedMs
    const expires = isBlind || (follows && this.#isDueInFlight(group, passedMs))
    return { passedMs, leadMs: follows ? this.#member.options.requestTimeoutMs : 0, isRepeated, expires }
  }

  /** Whether a key of the group will be due before distant members receive the group, so that its check may fail. */
  #isDueInFlight(group: Uint8Array, passedMs: number): boolean {
    const { farthestMs } = this.#member.core.peers
    const { nextMs, checks } = this.#expiries
    const timeMs = passedMs + farthestMs + FAR_MS
    return farthestMs > FAR_MS && nextMs <= timeMs && seesDue(checks as ExpiryChecks, group, 0, timeMs)
  }

  /**
   * Whether a group of reads that has waited would now see a key that is due at the {@link passedAt} of its arrival.
   */
  seesDue(group: ReadGroup): boolean {
    const { nextMs, checks } = this.#expiries
    if (nextMs === Number.POSITIVE_INFINITY || !checks) return false
    const timeMs = this.passedAt(group.sinceMs)
    return nextMs <= timeMs && seesDue(checks, group.bytes, 0, timeMs)
  }

  /**
   * The agreed time that had passed at the monotonic time `sinceMs`, or the time of the latest executed expiry if that
   * is later; minus infinity if the agreed time is unknown. All are in ms.
   */
  passedAt(sinceMs: number): number {
    const { time } = this.#member
    const { clock } = this.#member.options
    const [passedMs, nowMs] = [time.passed(), clock.now()]
    const expiredMs = Math.min(this.#expiries.checks?.expiredUntilMs ?? 0, this.#withExpired(passedMs))
    return Math.max(Math.floor(passedMs - Math.floor(nowMs - sinceMs)), expiredMs)
  }

  /** The agreed time with which commands are stamped, or null. It is never behind an expiry that just took effect. */
  readonly stampTime = (): number | null => {
    const timeMs = this.#member.time.now()
    return timeMs === null ? null : this.#withExpired(timeMs)
  }

  /** Advances a time to that of the latest expiry, so that keys with one expiry time are gone together. */
  #withExpired(timeMs: number): number {
    const expiredMs = this.#expiries.checks?.expiredUntilMs ?? 0
    return expiredMs > timeMs && expiredMs <= timeMs + MAX_LEAD_MS ? expiredMs : timeMs
  }

  /**
   * The time up to which other members may have expired keys, in ms; 0 if no key has a TTL. While the agreed time is
   * unknown, it is an estimate that errs late.
   *
   * @param assumedMs stands in for the agreed time if that was never known
   */
  latestMs(assumedMs = Number.MAX_SAFE_INTEGER): number {
    if (this.#expiries.nextMs === Number.POSITIVE_INFINITY) return 0
    return this.#withExpired(this.#member.time.latest() ?? assumedMs)
  }

  /** Whether a key of the group is due by {@link latestMs}. Unlike {@link before}, it works without a majority. */
  mayBeDue(group: Uint8Array, assumedMs?: number): boolean {
    return this.#due(group, this.latestMs(assumedMs)) !== null
  }

  /** Like {@link mayBeDue}, for all keys. */
  mayAnyBeDue(): boolean {
    return this.#expiries.nextMs <= this.latestMs()
  }

  /** The indexes of the commands in a valid group that have a key which is due at a time; null if there are none. */
  dueIn(group: Uint8Array, timeMs: number): ReadonlySet<number> | null {
    const [expiries, reader] = [this.#expiries, this.#group]
    if (expiries.nextMs > timeMs) return null
    const due = new Set<number>()
    for (reader.reopen(group, 0); reader.next();)
      for (const _ of expiries.before(group, reader.commandStart, reader.commandEnd, timeMs)) due.add(reader.index)
    return due.size === 0 ? null : due
  }

  #due(group: Uint8Array, passedMs: number): Uint8Array | null {
    const expiries = this.#expiries
    if (expiries.nextMs > passedMs) return null
    const commands: Uint8Array[] = []
    const reader = this.#group
    try {
      reader.open(group, 0)
    } catch (error) {
      if (error instanceof EpaxosError) return null
      throw error
    }
    try {
      for (let bytes = 0; reader.next();) {
        const { commandStart: start, commandEnd: end } = reader
        for (const command of expiries.before(group, start, end, passedMs)) {
          bytes += 4 + command.length
          if (commands.push(command) > MAX_GROUP_COMMANDS || bytes > MAX_BEFORE_BYTES)
            throw new EpaxosError(ErrorCode.busy, 'too many keys of the request have just expired; retry shortly')
        }
      }
    } catch (cause) {
      // The commands have not been validated yet, so any client could cause this.
      throw refusalOf(cause)
    }
    return commands.length === 0 ? null : encodeGroup(commands)
  }

  /**
   * Returns the agreed time that has certainly passed. While that time is unknown, the clocks may have been set back.
   * So its last known value stands in only for repeated groups, which arrived while it was known.
   */
  #passedMs(isRepeated: boolean): number {
    const { time } = this.#member
    const { clock, requestTimeoutMs } = this.#member.options
    const passedMs = time.passed()
    if (passedMs !== Number.NEGATIVE_INFINITY) this.lastKnown = { passedMs, atMs: clock.now() }
    const last = this.lastKnown
    return isRepeated && last !== null && clock.now() <= last.atMs + requestTimeoutMs ? last.passedMs : passedMs
  }
}
