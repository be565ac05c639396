import type { Core } from '../../../../src/core/protocol/core.ts'
import { type Heartbeat, type Message, MessageType } from '../../../../src/core/protocol/messages.ts'
import { Promises } from '../../../core/protocol/explore/promises.ts'
import { type End, noEnds, Steps } from '../../../core/protocol/explore/steps.ts'
import type { Sent } from '../../../support/clusters/cluster.ts'
import { Decisions, type Execution } from '../checks/decisions.ts'
import { Violation } from '../checks/violation.ts'

/** With more open instances than this, only those named in messages are checked. */
const MAX_OPEN_CHECKED = 64

/** An instance of which nothing is known. */
const NOTHING = 'phase 0 ballots 0, 0 [] []'

/** Checks the protocol's invariants over the whole cluster and all runs of its replicas (protocol.md §5). */
export class Watcher {
  readonly decisions: Decisions
  /** How recoveries ended. */
  readonly ends: Map<End, number> = noEnds()
  readonly #promises: Promises
  readonly #cores: (Core | null)[]
  /** By replica: the highest slots that any of its runs announced as executed. */
  readonly #announced: number[][]

  constructor(replicas: number) {
    this.decisions = new Decisions(replicas)
    this.#cores = new Array(replicas).fill(null)
    this.#announced = this.#cores.map(() => new Array(replicas).fill(0))
    this.#promises = new Promises({
      replicas: this.#cores,
      replica: (id) => ({ core: this.#cores[id] as Core }),
    })
  }

  /** Everything that a replica sent in one turn, by receiver, in the order of the ballots. */
  sent(sent: readonly Sent[]): void {
    const inOrder = sent.length < 2 ? sent : [...sent].sort((a, b) => rank(a.message) - rank(b.message))
    asViolation('Promises', () => {
      for (const one of inOrder) this.#promises.sent(one)
    })
  }

  /**
   * What any run of a replica announced as executed, every later run knows to be committed and has executed
   * (protocol.md §10). There is one exception: a no-op has no order relative to the change that closes an epoch, so a
   * restarted replica may close the epoch before no-ops that an earlier run executed.
   *
   * @param closedWith what this run has executed, if it has closed the epoch; otherwise null
   */
  announces(replica: number, heartbeat: Pick<Heartbeat, 'executed' | 'committed'>, closedWith: Execution | null): void {
    const { executed, committed } = heartbeat
    const announced = this.#announced[replica] as number[]
    for (const [row, slot] of executed.entries()) {
      const before = announced[row] as number
      if ((committed[row] as number) < before) {
        throw new Violation('Durable', `${replica} announced ${row}.${before} as executed, and has lost its commit`)
      }
      for (let lost = slot + 1; lost <= before; lost++) {
        if (closedWith !== null && (closedWith.has(row, lost) || this.decisions.isNoop(row, lost))) continue
        throw new Violation('E falls', `${replica} announced ${row}.${before} as executed, now ${slot}`)
      }
      announced[row] = Math.max(before, slot)
    }
  }

  /** Called when a replica starts a run. */
  startRun(replica: number, core: Core, isOwn: boolean): WatchedRun {
    if (isOwn) this.#cores[replica] = core
    return new WatchedRun(core, this.decisions.execution(replica), this.ends, isOwn ? this.#promises : null)
  }
}

/** One run of a replica as the {@link Watcher} sees it. */
export class WatchedRun {
  readonly execution: Execution
  readonly #core: Core
  readonly #steps: Steps
  readonly #promises: Promises | null
  readonly #touched = new Map<string, readonly [number, number]>()
  readonly #open = new Map<string, readonly [number, number]>()
  readonly #highest: number[]

  constructor(core: Core, execution: Execution, ends: Map<End, number>, promises: Promises | null) {
    this.#core = core
    this.#promises = promises
    this.execution = execution
    this.#steps = new Steps(ends)
    this.#highest = new Array(core.quorums.replicas).fill(0)
  }

  /** The instance was named, entered or committed: the next check covers it. */
  touch(row: number, slot: number): void {
    this.#touched.set(`${row}.${slot}`, [row, slot])
    this.#highest[row] = Math.max(this.#highest[row] as number, slot)
  }

  /** Checks what was touched since the last check, and everything that is open if anything was sent. */
  check(spoke: boolean): void {
    if (spoke && this.#open.size <= MAX_OPEN_CHECKED) for (const [id, at] of this.#open) this.#touched.set(id, at)
    for (const [id, at] of this.#touched) this.#checkInstance(id, at)
    this.#touched.clear()
  }

  /** Checks every instance that was ever touched. */
  checkAll(): void {
    for (const [row, highest] of this.#highest.entries()) {
      for (let slot = 1; slot <= highest; slot++) this.touch(row, slot)
    }
    this.check(true)
  }

  /**
   * Checks that an install preserves the promises, votes and state of all instances that stay open (protocol.md §10),
   * and removes no payload from the index.
   */
  installs<T>(install: () => T, isIndexed: (row: number, slot: number) => boolean): T {
    const before = this.#openAsText()
    const indexed = this.#slots().filter(([row, slot]) => isIndexed(row, slot))
    const installed = install()
    for (const [row, slot] of indexed) {
      const isLost = slot > (this.#core.truncated[row] as number) && !isIndexed(row, slot)
      if (isLost) throw new Violation('Install', `${row}.${slot} is not in the index any more`)
    }
    for (const [id, after] of this.#openAsText()) {
      const text = before.get(id) ?? NOTHING
      if (text !== after) throw new Violation('Install', `${id} was ${text} before, and is ${after}`)
    }
    return installed
  }

  #slots(): [row: number, slot: number][] {
    return [...this.#highest.entries()].flatMap(([row, highest]) =>
      Array.from({ length: highest }, (_, i): [number, number] => [row, i + 1]),
    )
  }

  /** Returns the state of all open instances, up to somewhat above the highest slot that was ever touched. */
  #openAsText(): Map<string, string> {
    const texts = new Map<string, string>()
    for (const [row, highest] of this.#highest.entries()) {
      for (let slot = 1; slot <= highest + MAX_OPEN_CHECKED; slot++) {
        const instance = this.#core.instance(row, slot)
        if (instance === undefined || instance.committed) continue
        const { phase, ballot, voteBallot, deps, initDeps } = instance
        texts.set(
          `${row}.${slot}`,
          `phase ${phase} ballots ${ballot}, ${voteBallot} [${deps ?? ''}] [${initDeps ?? ''}]`,
        )
      }
    }
    return texts
  }

  #checkInstance(id: string, at: readonly [number, number]): void {
    const instance = this.#core.instance(...at)
    if (instance === undefined) return
    asViolation('Steps', () => this.#steps.look(instance))
    asViolation('Promises', () => this.#promises?.holds(instance))
    if (instance.committed) this.#open.delete(id)
    else this.#open.set(id, at)
  }
}

/** Orders promises of a ballot before votes in it, and decisions last. */
function rank(message: Message): number {
  if (message.type === MessageType.commit) return Number.MAX_SAFE_INTEGER
  const ballot = 'ballot' in message ? message.ballot : 0
  const votes = message.type === MessageType.accept || message.type === MessageType.acceptOk
  return 2 * ballot + (votes ? 1 : 0)
}

function asViolation(property: string, check: () => void): void {
  try {
    check()
  } catch (error) {
    throw new Violation(property, (error as Error).message)
  }
}
