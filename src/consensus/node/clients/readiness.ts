import type { Core } from '../../protocol/core.ts'
import type { PartOptions, TurnPart } from '../turn-part.ts'
import type { Proposals } from './proposals.ts'
import type { OwnedRead } from './read-groups.ts'

/** The interval between two checks while nobody asks, and while stale reads are answered. */
const IDLE_MS = 1000
const ASKED_MS = 100

/**
 * When it ends, everything that was answered before it began has executed here. Of a class, so that all have one shape:
 * an object literal with a getter has a new one each time, and with each one the engine threw away the compiled code of
 * the whole turn, which calls {@link finished}.
 */
export class ReadOfAll implements OwnedRead {
  readonly lo = 0
  readonly hi = 0
  readonly everything = true
  wanted = true
  readonly #ended: () => void

  constructor(ended: () => void) {
    this.#ended = ended
  }

  finished(): void {
    if (!this.wanted) return
    this.wanted = false
    this.#ended()
  }
}

/**
 * How old the state of this replica may be. From time to time the replica reads everything by a quorum: when that ends,
 * its state contains whatever was answered anywhere before it began. It costs two small messages per peer.
 */
export class Freshness implements TurnPart {
  readonly #core: Pick<Core, 'bootstrapped' | 'read'>
  /** When the last check that has ended began, in ms of this replica's clock; null before the first. */
  #freshMs: number | null = null
  #begunMs = Number.NEGATIVE_INFINITY
  #running: ReadOfAll | null = null
  #asked = false

  constructor(core: Pick<Core, 'bootstrapped' | 'read'>) {
    this.#core = core
  }

  /**
   * The state contains everything that was answered, by any replica, longer ago than this, in ms; null if nothing is
   * known yet. The time in which the whole machine is suspended does not count.
   */
  ageMs(nowMs: number): number | null {
    this.#asked = true
    return this.#freshMs === null ? null : nowMs - this.#freshMs
  }

  /** Unless somebody asks, a check goes with something else that wakes the replica: a heartbeat, for example. */
  get dueMs(): number | undefined {
    return this.#asked ? this.#begunMs + ASKED_MS : undefined
  }

  turn(nowMs: number): void {
    if (this.#running !== null || nowMs < this.#begunMs + (this.#asked ? ASKED_MS : IDLE_MS)) return
    if (!this.#core.bootstrapped) return
    this.#begunMs = nowMs
    this.#asked = false
    const check = new ReadOfAll(() => {
      this.#running = null
      this.#freshMs = nowMs
    })
    this.#running = check
    this.#core.read([check])
  }

  /** What peers said before does not count any more. */
  abandon(): void {
    if (this.#running !== null) this.#running.wanted = false
    this.#running = null
  }
}

interface ReadinessOptions extends PartOptions {
  readonly proposals: Pick<Proposals, 'submitEmpty'>
  /** Whether this replica takes part in nothing at present. */
  readonly suspended: () => boolean
}

/**
 * Whether a replica may answer clients. It must be connected to a quorum, and its own instances of before the restart
 * must be decided. Then it reads everything by a quorum, so that all that was answered before has executed here, and
 * tries a write, which needs its journal and a quorum. Nobody waits for either: what conflicted with all commands would
 * hold them up everywhere while this replica has a slow disk, or a slow line.
 */
export class Readiness implements TurnPart {
  readonly #options: ReadinessOptions
  /** The last own slot that was found in the journal. */
  #slot = 0
  #stage: 'begins' | 'reads' | 'writes' | 'done' = 'begins'
  #read: ReadOfAll | null = null

  constructor(options: ReadinessOptions) {
    this.#options = options
  }

  /** The journal is replayed. */
  begin(): void {
    this.#slot = this.#options.core.slot
  }

  /** It has been behind: it must catch up once more. */
  restart(): void {
    this.abandon()
    this.#stage = 'begins'
  }

  /** What peers said before does not count any more. */
  abandon(): void {
    if (this.#read === null) return
    this.#read.wanted = false
    this.#read = null
    this.#stage = 'begins'
  }

  /** Why it is not ready; null if it is ready. */
  get reason(): string | null {
    const { core } = this.#options
    if (core.isDiskHung) return 'the disk hangs'
    if (!core.hasQuorum) return 'no quorum of replicas is connected'
    if (this.#stage === 'done') return null
    return this.#decided ? 'catching up' : 'commands of before the restart are being decided'
  }

  get dueMs(): number {
    return this.reason === null ? Number.POSITIVE_INFINITY : 0
  }

  /** Starts whatever is missing. */
  poll(): void {
    const { core, suspended, arm } = this.#options
    if (this.#stage !== 'begins' || suspended() || !core.bootstrapped) return
    if (core.isDiskHung || !core.hasQuorum || !this.#decided) return
    this.#stage = 'reads'
    this.#read = new ReadOfAll(() => this.#write())
    core.read([this.#read])
    arm()
  }

  #write(): void {
    this.#read = null
    this.#stage = 'writes'
    this.#options.proposals.submitEmpty(0, ({ outcome }) => {
      if (this.#stage === 'writes') this.#stage = outcome === 'done' ? 'done' : 'begins'
    })
  }

  get #decided(): boolean {
    const { core } = this.#options
    return (core.committed[core.id] as number) >= this.#slot
  }
}
