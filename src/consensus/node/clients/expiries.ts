import { EpaxosError } from '../../errors.ts'
import { encodeGroup, GroupReader } from '../../execution/groups.ts'
import type { MachineExpiries } from '../../execution/machine.ts'
import type { Core } from '../../protocol/core.ts'
import type { Clock } from '../clock.ts'
import type { PartOptions, TurnPart } from '../turn-part.ts'
import type { AgreedTime } from './agreed-time.ts'
import type { Proposals } from './proposals.ts'

/** Who has ended nothing for so long, although something was due, does not: the next member does it instead. */
export const GRACE_MS = 500

/** The commands of one round: others wait for it for a moment. */
const ROUND = 200

/** Where members are farther apart than this, in ms, there are fewer rounds: then they are larger, up to a limit. */
const FAR_MS = 25
const MOST_COMMANDS = 2000

/** Deadlines that are looked at in one turn. */
const MOST_LOOKS = 4000

/**
 * After a round the member leaves the processors to others for this part of the time that it took. One that took longer
 * than {@link FAR_MS} has mostly waited itself, for its way or for a majority.
 */
const REST = 0.8

/** The time between two looks while it is the turn of others. */
const LOOK_MS = 10

/** Those of a machine that knows no time. */
export const NO_DEADLINES: MachineExpiries = {
  nextMs: Number.POSITIVE_INFINITY,
  due: () => [],
  isExpireCommand: () => false,
  before: () => [],
}

export interface ExpiriesOptions extends Pick<PartOptions, 'notReady' | 'arm'> {
  readonly deadlines: MachineExpiries
  readonly time: Pick<AgreedTime, 'now' | 'passed'>
  readonly clock: Pick<Clock, 'now'>
  readonly core: Pick<Core, 'id'> & { readonly peers: Pick<Core['peers'], 'alive' | 'farthestMs'> }
  readonly members: number
  readonly proposals: Pick<Proposals, 'submit'>
}

/**
 * Proposes the end of what is due in the state, such as keys whose deadline has passed: replicas execute commands in
 * different orders, so only a command can end it. If two members propose the same expiry, the second one has no effect.
 *
 * Much may be due at one moment. So the members divide it by a hash, and each walks through its part: one round at a
 * time, which waits for nobody else. That leaves room for clients, and more of it the busier the cluster is.
 */
export class Expiries implements TurnPart {
  readonly #options: ExpiriesOptions
  readonly #group = new GroupReader()
  /** Nothing is looked for before. */
  #lookMs = 0
  /** Something was due at the last look. */
  #isDue = false
  /** What the present walk has not looked at; null between two walks. */
  #walk: Iterator<Uint8Array | null> | null = null
  /** A round is not answered. */
  #isRunning = false
  /** By row: when something that the member has ended was last executed here. */
  readonly #endedMs: number[]

  constructor(options: ExpiriesOptions) {
    this.#options = options
    this.#endedMs = Array.from({ length: options.members }, () => 0)
  }

  get dueMs(): number {
    const { deadlines, time, clock } = this.#options
    const { nextMs } = deadlines
    const timeMs = nextMs === Number.POSITIVE_INFINITY ? null : time.now()
    return timeMs === null ? Number.POSITIVE_INFINITY : Math.max(clock.now() + nextMs - timeMs, this.#lookMs, 1)
  }

  turned(nowMs: number): void {
    const { deadlines, time, notReady } = this.#options
    if (this.#isRunning || deadlines.nextMs === Number.POSITIVE_INFINITY || nowMs < this.#lookMs) return
    const passedMs = time.passed()
    const isDue = deadlines.nextMs <= passedMs
    // Until now nobody had anything to end.
    if (isDue && !this.#isDue) this.#endedMs.fill(nowMs)
    this.#isDue = isDue
    if (!isDue || notReady() !== null) return
    this.#walk ??= deadlines
      .due(passedMs, (hash, deadlineMs) => this.#isMine(hash, passedMs - deadlineMs))
      [Symbol.iterator]()
    const commands = this.#next(this.#walk)
    if (commands.length > 0) this.#propose(commands, nowMs)
    else if (this.#walk === null) this.#lookMs = nowMs + LOOK_MS
  }

  #next(walk: Iterator<Uint8Array | null>): Uint8Array[] {
    const most = Math.min(ROUND * Math.max(this.#options.core.peers.farthestMs / FAR_MS, 1), MOST_COMMANDS)
    const commands: Uint8Array[] = []
    for (let looks = 0; looks < MOST_LOOKS && commands.length < most; looks++) {
      const { done, value } = walk.next()
      if (done === true) {
        this.#walk = null
        break
      }
      if (value !== null) commands.push(value)
    }
    return commands
  }

  #propose(commands: readonly Uint8Array[], nowMs: number): void {
    const { proposals, clock, arm } = this.#options
    const answered = () => {
      this.#isRunning = false
      const endedMs = clock.now()
      this.#lookMs = endedMs + REST * Math.min(endedMs - nowMs, FAR_MS)
    }
    try {
      proposals.submit(encodeGroup(commands), clock.now(), answered, undefined, 'due')
      arm()
      this.#isRunning = true
    } catch (error) {
      // Too much is waiting. The next walk finds them again.
      if (!(error instanceof EpaxosError)) throw error
      this.#lookMs = nowMs + LOOK_MS
    }
  }

  /** Whether this member is the first one, from that of the hash on, that is up and ends what is its part. */
  #isMine(hash: number, lateMs: number): boolean {
    const { core, members, clock } = this.#options
    for (let i = 0; ; i++) {
      const row = (hash + i) % members
      if (row === core.id) return true
      if (!core.peers.alive(row)) continue
      const silentMs = clock.now() - (this.#endedMs[row] as number)
      if (Math.min(lateMs, silentMs) < (i + 1) * GRACE_MS) return false
    }
  }

  /** The batch of a member is about to execute. */
  executes(row: number, commands: Uint8Array): void {
    if (!this.#isDue || commands.length === 0) return
    const group = this.#group
    group.reopen(commands, 0)
    if (!group.next() || !this.#options.deadlines.isExpireCommand(commands, group.commandStart)) return
    this.#endedMs[row] = this.#options.clock.now()
  }

  /**
   * What must execute before the group of a client: the expiries of what it touches. Null if there is none, or if the
   * group is malformed.
   */
  before(group: Uint8Array): Uint8Array | null {
    const { deadlines, time } = this.#options
    if (deadlines.nextMs === Number.POSITIVE_INFINITY) return null
    const passedMs = time.passed()
    if (deadlines.nextMs > passedMs) return null
    const commands: Uint8Array[] = []
    const reader = this.#group
    try {
      reader.open(group, 0)
    } catch (error) {
      if (error instanceof EpaxosError) return null
      throw error
    }
    while (reader.next()) commands.push(...deadlines.before(group, reader.commandStart, reader.commandEnd, passedMs))
    return commands.length === 0 ? null : encodeGroup(commands)
  }
}
