import { type Allowance, NO_LIMITS } from '../../consensus/execution/allowance.ts'
import type { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import { readU16 } from '../../core/base/bytes.ts'
import type { Format } from '../base/format.ts'
import { AllowanceExceeded, meter } from '../base/meter.ts'
import type { Profiler } from '../base/profiler.ts'
import { definitionAt, readDataCommand } from '../commands/decoding.ts'
import { Arguments } from '../commands/handler/arguments.ts'
import { useHashKey } from '../commands/handler/members.ts'
import { moves } from '../commands/moves.ts'
import { applyOperation } from '../commands/operations.ts'
import { ResultOutcome } from '../encoding/command-results.ts'
import { Code, ITEM_HEADER_BYTES, isCall, isList, isUserCommand } from '../encoding/commands.ts'
import type { JsonCalls } from '../json/json-calls.ts'
import { ENTRY_BYTES } from '../keyspace/records/records.ts'
import { applyScript, type ScriptRunner } from '../scripting/script.ts'
import type { StoreBookkeeping } from './bookkeeping.ts'
import { liveBytesOf, type StoreState } from './state.ts'
import { type ApplyItem, applyTransaction } from './transaction.ts'

/** Applies each command under the meter, and rolls it back if it exceeds its allowance. */
export class Applier {
  readonly #state: StoreState
  readonly #scripts: ScriptRunner | null
  readonly #calls: JsonCalls
  readonly #profiler: Profiler
  readonly #bookkeeping: StoreBookkeeping

  constructor(
    state: StoreState,
    scripts: ScriptRunner | null,
    calls: JsonCalls,
    profiler: Profiler,
    bookkeeping: StoreBookkeeping,
  ) {
    this.#bookkeeping = bookkeeping
    this.#state = state
    this.#scripts = scripts
    this.#calls = calls
    this.#profiler = profiler
  }

  apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    const { keyspace, users, texts } = this.#state
    const { observer } = this.#calls
    const onlyDeletes = isDeletion(bytes, start, end, keyspace.format)
    const allowance = onlyDeletes ? NO_LIMITS : result.allowance
    const code = bytes[start] as number
    if (code !== Code.put && code !== Code.get) useHashKey(keyspace.hashKey)
    const isProfiled = result.acceptsProfile && this.#profiler.now !== null
    if (isProfiled) this.#profiler.begin()
    meter.begin(allowance, code === Code.data)
    moves.begin(code === Code.data)
    try {
      if (isUserCommand(code)) users.apply(bytes, start, end, result)
      else if (onlyDeletes || needsNoUndoLog(code, end - start, allowance)) {
        applyOperation(keyspace, bytes, start, end, result)
        meter.check('reply', result.written)
      } else if (this.#bookkeeping.apply(bytes, start, end)) result.u8(ResultOutcome.done)
      else this.#applyAtomically(bytes, start, end, result)
    } catch (error) {
      texts.rollBack()
      observer.failure = { error }
      if (!(error instanceof AllowanceExceeded)) throw error
      result.restart()
      result.isHalted = false
      result.exceed(error.resource, error.needed, error.resource === 'growth' && moves.isMove(error.needed))
    } finally {
      meter.end()
      if (isProfiled) this.#profiler.end(result, allowance)
      if (observer.name !== null) observer.end(result.isOwn, result.excess !== null || result.repeatAs !== null)
    }
    // Work is charged before it is done, so what exceeded the allowance was not done.
    result.addWork(Math.min(meter.work, allowance.work))
  }

  #applyAtomically(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    const { keyspace, texts } = this.#state
    const liveBytes = liveBytesOf(this.#state)
    let isDone = false
    keyspace.undo.begin()
    try {
      if (isList(bytes[start] as number)) applyTransaction(keyspace, bytes, start, end, result, this.#applyItem)
      else if (isCall(bytes, start, end)) this.#calls.apply(keyspace, bytes, start, end, result)
      else this.#applyItem(keyspace, bytes, start, end, result)
      meter.check('reply', result.written)
      // Caching is optional, so a script that only reads or deletes also runs when there is no room for its text.
      if (liveBytesOf(this.#state) - liveBytes > result.allowance.growth) texts.rollBack()
      meter.check('growth', liveBytesOf(this.#state) - liveBytes)
      isDone = true
    } finally {
      // Nothing may interrupt the commit or the rollback.
      meter.end()
      keyspace.undo.end(isDone)
    }
    texts.commit()
  }

  readonly #applyItem: ApplyItem = (keyspace, bytes, start, end, result) => {
    if (bytes[start] !== Code.script) return applyOperation(keyspace, bytes, start, end, result)
    return applyScript(keyspace, this.#scripts, this.#state.texts, { bytes, start, end }, result)
  }
}

/**
 * Whether a command only deletes. Its work is counted but not limited, because data must be removable whatever its
 * size, and deleting it costs less than writing it did. In a script or a transaction it is limited like any command.
 */
function isDeletion(bytes: Uint8Array, start: number, end: number, format: Format): boolean {
  const code = bytes[start]
  if (code !== Code.data) return code === Code.delete || code === Code.deleteExpired
  const definition = definitionAt(bytes, start)
  if (definition === undefined || definition.since > format.number) return false
  if (definition.deletesIf === undefined) return definition.onlyDeletes
  const keyStart = start + ITEM_HEADER_BYTES
  const command = readDataCommand(bytes, keyStart, keyStart + readU16(bytes, start + 2), end, format)
  return command !== null && definition.deletesIf(new Arguments(definition.name, command.args))
}

/** The length of the longest safe integer in decimal, with its sign. */
const COUNTER_BYTES = 17

/** Whether a command of `size` bytes is a get, or one write that cannot exceed its allowance once it is charged. */
function needsNoUndoLog(code: number, size: number, { growth, reply }: Allowance): boolean {
  if (code === Code.put) return growth >= ENTRY_BYTES + size && reply >= 1
  if (code === Code.increment) return growth >= ENTRY_BYTES + size + COUNTER_BYTES && reply > COUNTER_BYTES
  return code === Code.get
}
