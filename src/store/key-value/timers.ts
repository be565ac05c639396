import { encodeGroup } from '../../consensus/execution/groups.ts'
import type { DueTimer, MachineTimers, RequestCheck } from '../../consensus/execution/machine.ts'
import { latin1 } from '../../core/base/bytes.ts'
import { EpaxosError } from '../../core/base/errors.ts'
import { hashed } from '../../core/engine/footprint.ts'
import { utf8 } from '../encoding/calls.ts'
import { hashOrder } from '../encoding/namespaces.ts'
import { stampOf, writeStamp } from '../json/call.ts'
import type { JsonCalls } from '../json/json-calls.ts'
import { isTimerCall, readTimerCall, splitTimer, timerCall } from '../json/timer-commands.ts'
import { MAX_REASON_LENGTH } from '../json/timer-table.ts'
import type { Keyspace } from '../keyspace/keyspace.ts'
import { stringOf } from '../keyspace/paged-string.ts'

/** The size of the sample of due timers, and the timers that one call visits: more than a round fires on a LAN. */
const MAX_SAMPLED = 1024
const SAMPLE_STEPS = 64

/** Finds the due timers of a store, and builds the commands that its replica proposes for them. */
export class StoreTimers implements MachineTimers {
  readonly #timers: Keyspace
  readonly #calls: JsonCalls
  readonly #checkOf: (cluster: string) => RequestCheck | null
  /**
   * Since when some of the timers have been due, by name. The state does not tell that for timers that are due at once,
   * and they hide the others from {@link nextMs}. A timer leaves only when it changes, so one that starves stays.
   */
  readonly #sample = new Map<string, number>()
  /** The records of the sample, and the iteration that fills it. A restore replaces the records without a report. */
  #sampled: { readonly records: WeakRef<Keyspace['records']>; readonly open: number[] } | null = null

  /** @param checkOf returns the check by which a shard refuses the keys of others */
  constructor(timers: Keyspace, calls: JsonCalls, checkOf: (cluster: string) => RequestCheck | null) {
    this.#timers = timers
    this.#calls = calls
    this.#checkOf = checkOf
  }

  get nextMs(): number {
    return this.#timers.records.expiries.nextMs
  }

  get pending(): number {
    return this.#timers.records.expiryTotals.countOf(0)
  }

  get failed(): number {
    return this.#timers.size - this.pending
  }

  get dueSinceMs(): number {
    if (this.nextMs > 1) return this.nextMs
    return Math.min(...(this.#isSampleValid ? this.#sample.values() : []))
  }

  get #isSampleValid(): boolean {
    return this.#sampled?.records.deref() === this.#timers.records
  }

  sampleDue(timeMs: number): void {
    const [{ records }, sample] = [this.#timers, this.#sample]
    if (this.nextMs > 1) return
    if (this.#sampled === null || !this.#isSampleValid) {
      sample.clear()
      this.#sampled = { records: new WeakRef(records), open: [] }
      this.#timers.changed = (bytes, start, end) => void (sample.size > 0 && sample.delete(latin1(bytes, start, end)))
    }
    const { open } = this.#sampled
    if (open.length === 0) open.push(0)
    for (let left = Math.min(SAMPLE_STEPS, MAX_SAMPLED - sample.size); left > 0; left--) {
      const position = records.expiries.next(open, timeMs)
      if (position < 0) return
      const [record, atMs] = [records.expiries.recordAt(position), records.expiries.at(position)]
      const name = latin1(records.bytes(record), records.keyStart(record), records.valueStart(record))
      if (!sample.has(name)) sample.set(name, atMs > 1 ? atMs : timeMs)
    }
  }

  *due(...[timeMs, cluster, isWanted]: Parameters<MachineTimers['due']>): Iterable<DueTimer | null> {
    const check = this.#checkOf(cluster)
    for (const open = [0]; ;) {
      // The records may be replaced between two steps.
      const { records } = this.#timers
      const position = records.expiries.next(open, timeMs())
      if (position < 0) return
      const [record, atMs] = [records.expiries.recordAt(position), records.expiries.at(position)]
      // The timers of one tag conflict, so one member proposes them all.
      hashOrder(records.bytes(record), records.keyStart(record), records.valueStart(record))
      const [tag, id] = [hashed.lo >>> 0, records.shareLo(record)]
      yield isWanted(tag, atMs, id) ? this.#dueTimer(record, atMs, tag, id, check) : null
    }
  }

  #dueTimer(record: number, atMs: number, tag: number, id: number, check: RequestCheck | null): DueTimer {
    const { records } = this.#timers
    const name = utf8(records.bytes(record).subarray(records.keyStart(record), records.valueStart(record)))
    const [text] = splitTimer(stringOf(this.#timers, record).subarray())
    const { command: fire, parse } = timerCall('fire', name, text)
    const refusal = messageOf(() => {
      this.#calls.keysOf(fire, 0, fire.length)
      check?.(encodeGroup([fire]))
    })
    return {
      id,
      tag,
      name,
      atMs,
      fire,
      // The application chooses the message, and a round of marks must fit into a group.
      refusal: refusal?.slice(0, MAX_REASON_LENGTH) ?? null,
      errorOf: (result) => messageOf(() => parse(result)),
      takeStack: () => this.#calls.observer.takeStack(name),
      fail: (reason) => timerCall('fail', name, text, reason).command,
      hasFailed: (result) => parse(result),
    }
  }

  isTimerCommand(bytes: Uint8Array, start: number, end: number): boolean {
    return isTimerCall(bytes, start, end)
  }

  skipped(bytes: Uint8Array, start: number, end: number): Uint8Array | null {
    const timer = readTimerCall(bytes, start, end)
    if (timer?.action !== 'fire') return null
    const { command } = timerCall('fail', timer.name, timer.text, 'its batch was skipped because of a poison command')
    writeStamp(command, 0, stampOf(bytes, start))
    return command
  }
}

/** The message of the `EpaxosError` that a function throws; null if it returns. */
function messageOf(run: () => unknown): string | null {
  try {
    run()
    return null
  } catch (error) {
    if (error instanceof EpaxosError) return error.message
    throw error
  }
}
