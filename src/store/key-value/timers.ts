import { encodeGroup } from '../../consensus/execution/groups.ts'
import type { DueTimer, MachineTimers, RequestCheck } from '../../consensus/execution/machine.ts'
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

/** Finds the due timers of a store, and builds the commands that its replica proposes for them. */
export class StoreTimers implements MachineTimers {
  readonly #timers: Keyspace
  readonly #calls: JsonCalls
  readonly #checkOf: (cluster: string) => RequestCheck | null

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

  get firedAtOnce(): number {
    return this.#calls.observer.firedAtOnce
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
      const id = records.shareLo(record)
      yield isWanted(hashed.lo >>> 0, atMs, id) ? this.#dueTimer(record, atMs, id, check) : null
    }
  }

  #dueTimer(record: number, atMs: number, id: number, check: RequestCheck | null): DueTimer {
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
