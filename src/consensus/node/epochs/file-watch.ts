import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { Clock } from '../../base/clock.ts'
import type { RequiredFile, RequiredFiles } from '../../storage/required-files.ts'
import { type Logger, warn } from '../base/logger.ts'
import type { NodeState } from './node-state.ts'

/** How often a replica that is in no cluster checks its files. A member does so with each check of its disk space. */
const LEARNER_CHECK_MS = 1000

/** The replica stops after this many failed checkpoints in a row. The deletion itself may have spoiled the first. */
const MAX_FAILURES = 3

/** After a lack of space it tries this often, because its stop would lose the state that only its memory has. */
const MAX_SPACE_FAILURES = 300

const RETRY_MS = 1000

/** How long the status reports a repair. */
const REPORT_MS = 3_600_000

export interface FileWatchOptions {
  readonly files: RequiredFiles
  readonly node: NodeState
  readonly clock: Clock
  readonly logger: Logger
  readonly failed: (error: Error) => void
}

/**
 * Repairs the data directory if a file that the next start needs is deleted or replaced. If it cannot, the replica
 * stops, because further writes must not be reported as durable. So does one that has started on an empty mount point:
 * once its disk is mounted, the next start finds its data.
 */
export class FileWatch {
  readonly #options: FileWatchOptions
  #isChecking = false
  #isCheckpointing = false
  #failures = 0
  #retryMs = 0
  /** The first missing file of the last loss, and when that was repaired; Infinity until then. */
  #lostPath = ''
  #repairedMs = Number.NEGATIVE_INFINITY
  #stopTimer = () => {}
  #isStopped = false

  constructor(options: FileWatchOptions) {
    this.#options = options
  }

  /** A bootstrapping member may still return to waiting, so the timer runs until {@link stop}. */
  start(): void {
    const { clock, node } = this.#options
    this.#stopTimer = clock.every(LEARNER_CHECK_MS, () => node.role.kind === 'learner' && this.check())
  }

  stop(): void {
    this.#isStopped = true
    this.#stopTimer()
  }

  get #isRepairing(): boolean {
    return this.#repairedMs === Number.POSITIVE_INFINITY
  }

  get warnings(): string[] {
    if (this.#options.clock.now() > this.#repairedMs + REPORT_MS) return []
    const todo = this.#isRepairing
      ? 'do not stop the replica until it has repaired its data directory'
      : 'the replica has repaired its data directory; find out what changes its files'
    return [`${this.#lostPath} was deleted or replaced: ${todo}`]
  }

  /** Starts a check, unless one is in progress: a disk that hangs must not occupy all threads of the pool. */
  check(): void {
    if (this.#isChecking) return
    this.#isChecking = true
    this.#check().then(() => {
      this.#isChecking = false
    }, this.#fail)
  }

  async #check(): Promise<void> {
    const { files, logger, clock } = this.#options
    // The result would be outdated if a checkpoint ended during the lookups.
    const mayCheckpoint = !this.#isCheckpointing && clock.now() >= this.#retryMs
    const missing = await files.missing()
    if (this.#isStopped) return
    if (missing[0] === undefined) {
      if (!this.#isRepairing) return
      this.#repairedMs = clock.now()
      return logger.warn({}, 'repaired the data directory')
    }
    const isNew = !this.#isRepairing
    if (isNew) {
      this.#lostPath = missing[0].path
      this.#repairedMs = Number.POSITIVE_INFINITY
      for (const warning of this.warnings) warn(logger, warning)
    }
    if (isNew || missing.some(({ needsCheckpoint }) => !needsCheckpoint)) await files.rewrite(missing)
    if (mayCheckpoint && missing.some(({ needsCheckpoint }) => needsCheckpoint)) {
      this.#checkpoint(missing).catch(this.#fail)
    }
  }

  async #checkpoint(missing: readonly RequiredFile[]): Promise<void> {
    const { files, node, clock } = this.#options
    if (node.member?.state.isRunning !== true || node.member.checkpointer === null) return
    this.#isCheckpointing = true
    try {
      await node.member.checkpointer.repair()
      await files.supersede(missing)
      this.#failures = 0
    } catch (cause) {
      const { code, message } = cause as EpaxosError
      // The end of an epoch aborts a checkpoint, and the next check begins another.
      if (code === ErrorCode.closed || code === ErrorCode.notReady) return
      this.#retryMs = clock.now() + RETRY_MS
      if (++this.#failures < (code === ErrorCode.diskFull ? MAX_SPACE_FAILURES : MAX_FAILURES)) return
      throw new EpaxosError(ErrorCode.storage, `${this.#lostPath} was deleted or replaced; ${message}`, { cause })
    } finally {
      this.#isCheckpointing = false
    }
  }

  readonly #fail = (error: Error): void => {
    if (!this.#isStopped) this.#options.failed(error)
  }
}
