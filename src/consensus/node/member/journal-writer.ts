import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { encodeRecords } from '../../../core/codec/core.ts'
import type { Effects } from '../../../core/protocol/effects.ts'
import type { MemberRecord } from '../../../core/protocol/records.ts'
import type { Journal } from '../../storage/journal.ts'
import type { MemberParts, PartOptions } from '../base/turn-part.ts'

const CLOSED = new EpaxosError(ErrorCode.closed, 'the replica is closed')

interface JournalWriterParts extends MemberParts {
  readonly options: PartOptions & {
    /** Null for durability "memory": everything counts as durable at once. */
    readonly journal: Journal | null
  }
}

/** Appends records to the journal. Those of one turn of the event loop form one numbered entry, called a value. */
export class JournalWriter {
  readonly #member: JournalWriterParts
  /** Rejects the promises that wait for the journal. */
  readonly #waiting = new Set<(error: Error) => void>()
  #closed = false
  /** The bytes appended since the start. */
  bytes = 0

  constructor(member: JournalWriterParts) {
    this.#member = member
  }

  /** Whether appends become durable asynchronously. */
  get isSlow(): boolean {
    return this.#member.options.journal !== null
  }

  append({ records, number }: Effects): void {
    if (records.length === 0) return
    const { core } = this.#member
    const { journal, identity } = this.#member.options
    if (journal === null) return core.durable(number)
    const value = encodeRecords(records, identity.members.clusterVersion)
    this.bytes += value.length
    const appended = journal.append(value)
    if (appended !== number)
      throw new EpaxosError(ErrorCode.storage, `unexpected journal entry number: expected ${number}, got ${appended}`)
  }

  /** Writes records about members' restarts and data directories. Resolves with the entry's number once durable. */
  write(records: readonly MemberRecord[]): Promise<number> {
    if (this.#closed) return Promise.reject(CLOSED)
    const { core } = this.#member
    const number = core.journalNow(records)
    this.#member.arm()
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
