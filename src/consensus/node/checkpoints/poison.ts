import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { ExecutionObserver } from '../../execution/batch-execution.ts'
import type { Executor } from '../../execution/executor.ts'
import { GroupReader } from '../../execution/group-reader.ts'
import type { StateMachine } from '../../execution/machine.ts'
import { AttemptsFile, type UnfinishedInstance } from '../../storage/attempts-file.ts'
import { commandText } from '../../trace/batch-text.ts'
import { type Logger, warn } from '../base/logger.ts'

/** One failed attempt proves nothing, because a process may be killed at any time. */
function isPoison({ attempts }: UnfinishedInstance): boolean {
  return attempts >= 2
}

export const POISON_REMEDY = 'to recover without its batch, see docs/backup.md#a-poison-command'

/** Returns the instances of an epoch that count as poison in a data directory. Executes nothing, and never throws. */
export function readPoison(directory: string, epoch: number): UnfinishedInstance[] {
  return new AttemptsFile(directory).read(epoch).filter(isPoison)
}

export function poisonText({ epoch, instance, attempts, command }: UnfinishedInstance): string {
  return `instance ${instance} of epoch ${epoch} did not finish in ${attempts} attempts: ${command}`
}

interface PoisonDetectorOptions {
  /** The path of the data directory. */
  readonly directory: string
  readonly epoch: number
  readonly executor: Executor
  readonly machine: StateMachine
  readonly logger: Logger
}

/**
 * Finds poison commands: those that throw, exhaust the heap or never return. A process cannot report the last two, so
 * each attempt is recorded as failed before it starts, and the record is withdrawn when the state machine returns.
 *
 * Two failed attempts make an instance poison, so that a single kill blames nothing. Later attempts record each command
 * with its name and keys as text, so that `epaxos inspect` needs no state machine. The replay of a closed epoch is not
 * observed, because this replica has executed all of it before. A running replica has no way to skip an instance.
 */
export class PoisonDetector implements ExecutionObserver {
  readonly #options: PoisonDetectorOptions
  readonly #file: AttemptsFile
  /** The instances that earlier processes did not finish, by name. */
  readonly #earlier: Map<string, UnfinishedInstance>
  /** Whether the file lists an attempt of this process. */
  #isAttempting = false
  /** The number of commands in the executing batch. It stays 0 unless an earlier process has failed at that batch. */
  #commands = 0

  /** Observes the executor until {@link stop} or {@link clear}. */
  constructor(options: PoisonDetectorOptions) {
    const { directory, epoch, executor } = options
    this.#options = options
    this.#file = new AttemptsFile(directory)
    this.#earlier = new Map(this.#file.read(epoch).map((one) => [one.instance, one]))
    executor.observe(this)
  }

  /** Logs the poison commands that earlier processes have found. */
  report(): void {
    for (const one of [...this.#earlier.values()].filter(isPoison)) {
      warn(this.#options.logger, `found a poison command: ${poisonText(one)}; ${POISON_REMEDY}`)
    }
  }

  beforeCommand(batch: Uint8Array, start: number, end: number, position: number): void {
    // Writing the file for every command would slow down every replay, so a first attempt records only the instance.
    if (this.#isAttempting && this.#commands === 0) return
    this.#isAttempting = true
    const { epoch, machine } = this.#options
    const instance = this.#instance
    const earlier = this.#earlier.get(instance)
    let command = ''
    if (earlier !== undefined) {
      this.#commands ||= countCommands(batch)
      command = `command ${position} of ${this.#commands}, ${commandText(machine, batch, start, end)}`
    }
    const others = [...this.#earlier.values()].filter((one) => one !== earlier)
    this.#write([...others, { epoch, instance, attempts: (earlier?.attempts ?? 0) + 1, command }])
  }

  afterSlice(hasFinished: boolean): void {
    const isPast = hasFinished && this.#earlier.delete(this.#instance)
    const hasChanged = isPast || this.#isAttempting
    this.#isAttempting = false
    this.#commands = 0
    if (hasChanged) this.#write([...this.#earlier.values()])
  }

  /**
   * Stops observing. The unfinished instances stay in the attempts file, including one whose command has just thrown.
   *
   * @param failure what has ended the execution, if anything. `outdated` blames the binary, not a command
   */
  stop(failure?: unknown): void {
    if (failure instanceof EpaxosError && failure.code === ErrorCode.outdated) this.afterSlice(false)
    this.#options.executor.observe(null)
    this.#file.close(this.#isAttempting || this.#earlier.size > 0)
  }

  /** Stops observing, and removes the attempts file with all the instances that it lists. */
  clear(): void {
    this.#isAttempting = false
    this.#earlier.clear()
    this.stop()
  }

  get #instance(): string {
    const { row, slot } = this.#options.executor.unfinished as NonNullable<Executor['unfinished']>
    return `${row}.${slot}`
  }

  #write(instances: readonly UnfinishedInstance[]): void {
    try {
      this.#file.write(instances)
    } catch (error) {
      // An attempt that cannot be withdrawn would count against an innocent instance.
      this.clear()
      const message = 'failed to write the attempts file; a poison command will not be named'
      this.#options.logger.warn({ error: (error as Error).message }, message)
    }
  }
}

/** Returns the number of commands in a batch whose groups, one for each request, have been validated. */
function countCommands(batch: Uint8Array): number {
  const group = new GroupReader()
  let count = 0
  for (let at = 0; at < batch.length; at = group.end) {
    group.reopen(batch, at)
    count += group.count
  }
  return count
}
