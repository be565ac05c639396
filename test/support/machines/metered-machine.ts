import { RESOURCES, type Resource } from '../../../src/consensus/execution/allowance.ts'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import type { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { ResultReader, Status } from '../../../src/consensus/execution/results.ts'
import type { FootprintBuilder } from '../../../src/core/engine/footprint.ts'

/** A command of a {@link MeteredMachine}: what it needs of each resource. Its result has `reply` bytes. */
export interface Needs extends Partial<Record<Resource, number>> {
  readonly name?: string
  readonly reads?: boolean
  /** The read tells the size of its result in advance. */
  readonly isMeasured?: boolean
  /** The command calls `ResultBuffer.halt`. */
  readonly halts?: boolean
}

export function needing(needs: Needs): Uint8Array {
  return Buffer.from(JSON.stringify(needs))
}

function needsOf(bytes: Uint8Array, start: number, end: number): Needs {
  return JSON.parse(Buffer.from(bytes.subarray(start, end)).toString())
}

const KEY = Uint8Array.of(1)

/** A state machine that observes its allowance, and whose state is the list of the writes that it has applied. */
export class MeteredMachine implements StateMachine {
  readonly sizes = this
  applied: string[] = []
  liveBytes = 0
  /** The work of all commands, including those that were rolled back. */
  work = 0

  footprint(bytes: Uint8Array, start: number, end: number, keys: FootprintBuilder): void {
    if (needsOf(bytes, start, end).reads) keys.read(KEY, 0, 1)
    else keys.write(KEY, 0, 1)
  }

  resultBytes(bytes: Uint8Array, start: number, end: number): number {
    const { isMeasured, reply = 0 } = needsOf(bytes, start, end)
    return isMeasured ? reply : 0
  }

  apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    const needs = { name: '', work: 1, memory: 0, reply: 0, growth: 0, ...needsOf(bytes, start, end) }
    const work = Math.min(needs.work, result.allowance.work)
    this.work += work
    result.addWork(work)
    const lacking = RESOURCES.find((resource) => needs[resource] > result.allowance[resource])
    if (lacking !== undefined) return result.exceed(lacking, needs[lacking])
    if (needs.halts) return result.halt()
    result.skip(needs.reply)
    if (needs.reads) return
    this.applied.push(needs.name)
    this.liveBytes += needs.growth
  }

  snapshot(): Iterable<Uint8Array> {
    return [Buffer.from(JSON.stringify([this.applied, this.liveBytes]))]
  }

  restore(chunks: Iterable<Uint8Array>): void {
    ;[this.applied, this.liveBytes] = JSON.parse(Buffer.concat([...chunks]).toString())
  }
}

const STATUS_NAMES = Object.keys(Status)

/** Returns the statuses in the results of a group, separated by spaces. `exceeded` is followed by its resource. */
export function statusesOf(results: Uint8Array): string {
  const names: string[] = []
  for (const reader = new ResultReader(results); reader.next();) {
    const { status, result } = reader
    names.push(status === Status.exceeded ? `exceeded:${RESOURCES[result[0] as number]}` : `${STATUS_NAMES[status]}`)
  }
  return names.join(' ')
}
