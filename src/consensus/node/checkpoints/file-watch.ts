import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { Clock } from '../../base/clock.ts'
import type { RequiredFile, RequiredFiles } from '../../storage/required-files.ts'
import { type Logger, warn } from '../base/logger.ts'
import type { Checkpointer } from './checkpointer.ts'

/** How often a learner, which is in no cluster yet, checks its files. A member does so when it checks for space. */
const LEARNER_CHECK_MS = 1000

/** The replica stops after this many failed checkpoints. A new deletion, which may be the cause, restarts the count. */
const MAX_FAILURES = 3

/**
 * The same limit for checkpoints that fail for lack of space. It is high, because stopping would lose the state that
 * only the memory still has.
 */
const MAX_SPACE_FAILURES = 300

const RETRY_MS = 1000

/** How long the status reports a repair. */
const REPORT_MS = 3_600_000

export interface FileWatchOptions {
  readonly files: RequiredFiles
  readonly node: {
    readonly role: { readonly kind: 'learner' | 'member' | 'removed' }
    readonly member: {
      readonly state: { readonly isRunning: boolean }
      readonly checkpointer: Checkpointer | null
    } | null
  }
  readonly clock: Clock
  readonly logger: Logger
  /** Called just before a repair makes the replica not ready. */
  readonly beforeRepair: () => void
  readonly failed: (error: Error) => void
}

/**
 * Repairs the data directory if a file that the next start needs is deleted or replaced. Until then, no write may be
 * reported as durable, so the replica is not ready, and it stops if the repair fails. It also stops if it has started
 * on an empty mount point and its disk is then mounted there; the next start finds its data there.
 */
export class FileWatch {
  readonly #options: FileWatchOptions
  /** The check and the checkpoint in progress; null if there is none. Neither rejects. */
  #checking: Promise<void> | null = null
  #checkpointing: Promise<void> | null = null
  #failures = 0
  #retryMs = 0
  /** The first missing file of the last loss, and when the repair ended; Infinity during the repair. */
  #lostPath = ''
  #repairedMs = Number.NEGATIVE_INFINITY
  #stopTimer = () => {}
  #isStopped = false

  constructor(options: FileWatchOptions) {
    this.#options = options
  }

  /**
   * Starts the timer that checks the files while the replica is a learner. A member that is still bootstrapping its
   * cluster may become a learner again, so the timer runs until {@link stop}.
   */
  start(): void {
    const { clock, node } = this.#options
    this.#stopTimer = clock.every(LEARNER_CHECK_MS, () => node.role.kind === 'learner' && this.check())
  }

  stop(): void {
    this.#isStopped = true
    this.#stopTimer()
  }

  /** Stops, checks every file once more, and repairs them. The member must still run. Never rejects. */
  async finish(): Promise<void> {
    const { files, logger } = this.#options
    this.stop()
    await this.#checking
    await this.#checkpointing
    try {
      for (let attempt = 1; ; attempt++) {
        const missing = await files.missing(true)
        if (missing[0] === undefined) return this.#endRepair()
        if (attempt > MAX_FAILURES) throw new Error(`${missing[0].path} is still missing`)
        this.#beginRepair(missing[0])
        await files.rewrite(missing)
        if (!missing.some(({ needsCheckpoint }) => needsCheckpoint)) continue
        await this.#supersede(missing).catch((error) => attempt < MAX_FAILURES || Promise.reject(error))
      }
    } catch (error) {
      logger.error({ error: (error as Error).message }, 'failed to repair the data directory')
    }
  }

  get isRepairing(): boolean {
    return this.#repairedMs === Number.POSITIVE_INFINITY
  }

  get warnings(): string[] {
    if (this.#options.clock.now() > this.#repairedMs + REPORT_MS) return []
    const todo = this.isRepairing
      ? 'do not stop the replica until it has repaired its data directory'
      : 'the replica has repaired its data directory; find out what changes its files'
    return [`${this.#lostPath} was deleted or replaced: ${todo}`]
  }

  /** Starts a check, unless one is in progress: a disk that hangs must not occupy all threads of the pool. */
  check(): void {
    if (this.#isStopped) return
    this.#checking ??= this.#check().then(() => {
      this.#checking = null
    }, this.#fail)
  }

  async #check(): Promise<void> {
    const { files, node, clock } = this.#options
    // Decide this first: a checkpoint that ends during `files.missing()` makes the list of missing files outdated.
    const mayCheckpoint = this.#checkpointing === null && clock.now() >= this.#retryMs
    const missing = await files.missing()
    if (this.#isStopped) return
    if (missing[0] === undefined) return this.#endRepair()
    const isNew = this.#beginRepair(missing[0])
    if (isNew || missing.some(({ needsCheckpoint }) => !needsCheckpoint)) {
      this.#failures = 0
      await files.rewrite(missing)
    }
    // Only a check that finds all files ends the repair, and clients wait, so the next check follows at once.
    if (!missing.some(({ needsCheckpoint }) => needsCheckpoint)) return isNew ? this.#check() : undefined
    if (!mayCheckpoint || node.member?.state.isRunning !== true || node.member.checkpointer === null) return
    this.#checkpointing = this.#checkpoint(missing).then(() => {
      this.#checkpointing = null
    }, this.#fail)
  }

  /** Returns false if a repair has begun already. */
  #beginRepair({ path }: RequiredFile): boolean {
    if (this.isRepairing) return false
    this.#options.beforeRepair()
    this.#lostPath = path
    this.#repairedMs = Number.POSITIVE_INFINITY
    for (const warning of this.warnings) warn(this.#options.logger, warning)
    return true
  }

  #endRepair(): void {
    if (!this.isRepairing) return
    this.#repairedMs = this.#options.clock.now()
    this.#options.logger.warn({}, 'repaired the data directory')
  }

  async #supersede(missing: readonly RequiredFile[]): Promise<void> {
    const { files, node } = this.#options
    await node.member?.checkpointer?.repair()
    await files.supersede(missing)
  }

  async #checkpoint(missing: readonly RequiredFile[]): Promise<void> {
    const { clock } = this.#options
    try {
      await this.#supersede(missing)
      this.#failures = 0
      await this.#checking
      clock.soon(() => this.check())
    } catch (cause) {
      const { code, message } = cause as EpaxosError
      // The end of an epoch aborts a checkpoint, and the next check begins another.
      if (code === ErrorCode.closed || code === ErrorCode.notReady) return
      this.#retryMs = clock.now() + RETRY_MS
      if (++this.#failures < (code === ErrorCode.diskFull ? MAX_SPACE_FAILURES : MAX_FAILURES)) return
      throw new EpaxosError(ErrorCode.storage, `${this.#lostPath} was deleted or replaced; ${message}`, { cause })
    }
  }

  readonly #fail = (error: Error): void => {
    if (!this.#isStopped) this.#options.failed(error)
  }
}
