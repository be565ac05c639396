import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { encodeRecords } from '../../../core/codec/core.ts'
import type { Effects } from '../../../core/protocol/effects.ts'
import type { Membership } from '../../../core/protocol/membership.ts'
import type { MemberRecord } from '../../../core/protocol/records.ts'
import type { Journal } from '../../storage/journal.ts'
import type { PartOptions } from '../base/turn-part.ts'

const CLOSED = new EpaxosError(ErrorCode.closed, 'the replica is closed')

interface JournalWriterOptions extends Pick<PartOptions, 'core' | 'arm'> {
  readonly members: Membership
  /** Null for durability "memory": everything counts as durable at once. */
  readonly journal: Journal | null
}

/** Appends records to the journal, one value per turn. */
export class JournalWriter {
  readonly #options: JournalWriterOptions
  /** Rejects the promises that wait for the journal. */
  readonly #waiting = new Set<(error: Error) => void>()
  #closed = false
  /** The bytes appended since the start. */
  bytes = 0

  constructor(options: JournalWriterOptions) {
    this.#options = options
  }

  /** Whether appends become durable asynchronously. */
  get isSlow(): boolean {
    return this.#options.journal !== null
  }

  append({ records, number }: Effects): void {
    if (records.length === 0) return
    const { core, journal, members } = this.#options
    if (journal === null) return core.durable(number)
    const value = encodeRecords(records, members.clusterVersion)
    this.bytes += value.length
    const appended = journal.append(value)
    if (appended !== number)
      throw new EpaxosError(ErrorCode.storage, `unexpected journal entry number: expected ${number}, got ${appended}`)
  }

  /** Writes records about members; resolves with the number of their value when it is durable. */
  write(records: readonly MemberRecord[]): Promise<number> {
    if (this.#closed) return Promise.reject(CLOSED)
    const { core, arm } = this.#options
    const number = core.journalNow(records)
    arm()
    return new Promise((resolve, reject) => {
      this.#waiting.add(reject)
      core.afterDurable(number, () => {
        this.#waiting.delete(reject)
        resolve(number)
      })
    })
  }

  close(): void {
    this.#closed = true
    for (const reject of this.#waiting) reject(CLOSED)
    this.#waiting.clear()
  }
}
