import { createHmac } from 'node:crypto'
import { Slab } from '../../../../../core/base/slab.ts'
import { FootprintBuilder, MAX_FOOTPRINT_KEYS } from '../../../../../core/engine/footprint.ts'
import type { CoreStatus } from '../../../../../core/protocol/handle.ts'
import type { Batch } from '../../../../../core/protocol/messages.ts'
import type { GroupAllowance } from '../../../../execution/allowance.ts'
import { COMMAND_WORK } from '../../../../execution/batch-execution.ts'
import { chainKey } from '../../../../execution/chains.ts'
import { declareCheck } from '../../../../execution/expiry-check.ts'
import { appendAllowance, CHECK_BYTES, MAX_ALLOWANCE_BYTES } from '../../../../execution/group-allowance.ts'
import { assignSessionName, GROUP_KIND_AT, GroupKind, type NameParts } from '../../../../execution/groups.ts'
import type { ExpiryChecks } from '../../../../execution/machine.ts'
import { type PreparedGroup, prepareGroup, writeSessionKey } from '../../../../execution/prepare-group.ts'
import { MAX_INSTANCE_RESULT_BYTES } from '../../../../execution/results.ts'
import type { PartOptions } from '../../../base/turn-part.ts'
import type { Incarnations } from '../../../identity/incarnations.ts'

/** A batch with this many bytes is closed, so that one instance does not delay the others for long. */
const BATCH_BYTES = 1 << 20
const BATCH_KEYS = MAX_FOOTPRINT_KEYS >>> 4
const BATCH_WORK = 8 << 20

/** The `work` of each byte that a write returns, such that a batch is full when no more results would fit. */
const RESULT_WORK = BATCH_WORK / MAX_INSTANCE_RESULT_BYTES

export function isFullBatch(bytes: number, keys: number, work: number): boolean {
  return bytes > BATCH_BYTES || keys > BATCH_KEYS || work > BATCH_WORK
}

export interface BatchBuilderParts {
  readonly options: Pick<PartOptions, 'machine' | 'startNonce'>
  readonly epoch: number
  readonly core: Pick<CoreStatus, 'id' | 'slot'>
  readonly incarnations: Pick<Incarnations, 'clusterId'>
  readonly expiries: {
    /** Returns the time with which commands are stamped, in ms since 1970; null while it is unknown. */
    readonly stampTime: () => number | null
  }
}

/** The batch that is being filled: the concatenated groups (client requests), and their footprint (their keys). */
export class BatchBuilder {
  readonly #slab = new Slab()
  length = 0
  /** The estimated cost of executing the batch: its bytes, plus a fixed amount for each command. */
  work = 0
  readonly #member: BatchBuilderParts
  #opened = 0
  readonly #keys = new FootprintBuilder()
  /** The position in `#keys` before the last group, to which {@link drop} returns. */
  #mark: readonly [number, number, number] = [0, 0, 0]
  #commands = new Uint8Array(1 << 16)
  #ends: GroupEnd[] = []

  constructor(member: BatchBuilderParts) {
    this.#member = member
  }

  /** Whether the batch should be closed before a group of this size is added. */
  isFull(bytes: number): boolean {
    return isFullBatch(this.length + bytes, this.#keys.keys, this.work)
  }

  /**
   * Copies the group to the end of the batch and validates it there, because validation modifies its bytes. The caller
   * must then add or drop it. Throws an `EpaxosError` if it is invalid.
   *
   * @param isStamped the group keeps its existing timestamp
   */
  prepare(group: Uint8Array, isStamped = false): PreparedGroup {
    const end = this.length + group.length
    const needed = end + MAX_ALLOWANCE_BYTES + CHECK_BYTES
    if (needed > this.#commands.length) {
      const larger = new Uint8Array(Math.max(needed, 2 * this.#commands.length))
      larger.set(this.#commands.subarray(0, this.length))
      this.#commands = larger
    }
    this.#commands.set(group, this.length)
    this.#mark = this.#keys.mark()
    const { options, expiries } = this.#member
    const copy = this.#commands.subarray(this.length, end)
    if (copy[GROUP_KIND_AT] === GroupKind.open) assignSessionName(copy, this.#nextName())
    return prepareGroup(copy, options.machine, this.#keys, isStamped ? null : expiries.stampTime)
  }

  /** Returns the parts of the name of a session opened here. `tail` keeps clients from guessing other names. */
  #nextName(): NameParts {
    const { options, epoch, core, incarnations } = this.#member
    const { id: row, slot } = core
    const count = this.#opened++ % 2 ** 32
    const context = `${incarnations.clusterId} ${row} ${epoch} ${slot} ${count}`
    const tail = createHmac('sha256', options.startNonce).update(context).digest().subarray(0, 8)
    return { row, slot, count, epoch, tail }
  }

  /**
   * Adds the group that was prepared last, which has this size.
   *
   * @param allowance the resources that the group may use; null for no limit
   * @param leads the group stays in the same batch as the next one
   */
  add(
    { count, writeCommands, returnedBytes, session }: PreparedGroup,
    bytes: number,
    allowance: GroupAllowance | null,
    leads = false,
  ): void {
    if (allowance?.check) {
      const checks = this.#member.options.machine.timestamps?.expiries?.checks as ExpiryChecks
      declareCheck(checks, this.#commands, this.length, allowance.check, this.#keys)
    }
    const end = this.length + bytes
    this.length = allowance === null ? end : appendAllowance(this.#commands, this.length, end, allowance)
    const stream = allowance?.stream
    if (typeof stream === 'object') this.#keys.write(chainKey(stream.chain))
    else if (stream === 'session' && writeCommands === 0) writeSessionKey(session, this.#keys)
    this.work += bytes + count * COMMAND_WORK + Math.floor(RESULT_WORK * Math.min(returnedBytes, allowance?.reply ?? 0))
    const [writes, reads] = this.#keys.mark()
    this.#ends.push({ bytes: this.length, writes, reads, work: this.work, leads })
  }

  /** Returns a copy of the group that was prepared last, which has this size. */
  copy(bytes: number): Uint8Array {
    return this.#commands.slice(this.length, this.length + bytes)
  }

  drop(): void {
    this.#keys.rewind(this.#mark)
  }

  /** Returns the batch with its group boundaries, and starts the next one. */
  take(): FullBatch {
    const batch = { footprint: this.#keys.take(), commands: this.#slab.copy(this.#commands.subarray(0, this.length)) }
    const ends = this.#ends
    this.length = 0
    this.work = 0
    this.#ends = []
    return { batch, ends }
  }
}

/**
 * Where a group ends in its batch: in the bytes of the commands, and in the footprint's lists of written and of
 * read-only keys, which have two words per key. `work` is the cumulative work up to there.
 */
export interface GroupEnd {
  readonly bytes: number
  readonly writes: number
  readonly reads: number
  readonly work: number
  /** Whether the next group depends on this group, so that the two must stay in one batch. */
  readonly leads: boolean
}

export interface FullBatch {
  readonly batch: Batch
  readonly ends: readonly GroupEnd[]
}
