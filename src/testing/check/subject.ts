import { NO_LIMITS } from '../../consensus/execution/allowance.ts'
import type { StateMachine } from '../../consensus/execution/machine.ts'
import { snapshotChunks } from '../../consensus/execution/machine-snapshot.ts'
import { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import { callApply, callMachine } from '../../consensus/execution/user-code.ts'
import { knownWith } from '../../consensus/node/identity/own-directory.ts'
import { alone, type Command, type Range } from './commands.ts'
import { blaming, contrasted, MachineCheckError, type MachineRule, shown } from './violation.ts'

/** All that replicas can compare of a state. */
export interface State {
  /** The chunks, as the machine has yielded them. */
  readonly snapshot: readonly Uint8Array[]
  readonly stateHash: string
  readonly stateSum: number
  readonly liveBytes: number
}

/** The result of a command, and how it ended. */
export interface Result {
  readonly bytes: Uint8Array
  readonly ending: 'a result' | 'a halt' | 'an excess' | 'an exception'
}

export interface ApplyOptions {
  /** By default, the command is in an array of its own. */
  readonly range?: Range
  readonly budget?: number
  /** The rule to blame if a write throws. */
  readonly rule?: MachineRule
}

/** A machine under test. It is called as a replica would call it. */
export class Subject {
  readonly machine: StateMachine

  constructor(machine: StateMachine) {
    this.machine = machine
    machine.versioning?.useVersion(knownWith(machine))
    const hashing = machine.keyspace?.hashing
    if (hashing?.hasKey === false) hashing.setKey(0x2545f491, 0x9e3779b9)
  }

  apply(command: Command, { range = alone(command.bytes), budget, rule = 'apply' }: ApplyOptions = {}): Result {
    const result = new ResultBuffer()
    result.allow(NO_LIMITS)
    result.begin(budget)
    try {
      callApply(this.machine, ...range, result)
    } catch (cause) {
      if (command.isRead) return { bytes: new Uint8Array(0), ending: 'an exception' }
      throw new MachineCheckError(rule, [command.index], `${command.label} threw ${String(cause)}`, { cause })
    }
    return { bytes: result.copy(), ending: result.isHalted ? 'a halt' : result.excess ? 'an excess' : 'a result' }
  }

  endBatch(): void {
    blaming('batches', [], 'endBatch', () => callMachine('endBatch', () => this.machine.lifecycle?.endBatch()))
  }

  get sums(): Pick<State, 'stateSum' | 'liveBytes'> {
    const { checksums, sizes } = this.machine
    return { stateSum: (checksums?.stateSum() ?? 0) >>> 0, liveBytes: sizes?.liveBytes ?? 0 }
  }

  state(): State {
    this.endBatch()
    const snapshot = blaming('snapshot', [], 'snapshot', () => copied(snapshotChunks(this.machine)))
    return { snapshot, stateHash: this.machine.checksums?.stateHash() ?? '', ...this.sums }
  }

  /** Restores a copy of a snapshot, which the machine may keep and modify, and blames `rule` if that throws. */
  restore(snapshot: State['snapshot'], rule: MachineRule): void {
    this.endBatch()
    blaming(rule, [], 'restore', () => callMachine('restore', () => this.machine.restore(copied(snapshot))))
  }

  close(): void {
    this.endBatch()
    void this.machine.lifecycle?.close()
  }
}

/** Copies each chunk before it takes the next, because a machine may refill one buffer. */
export function copied(chunks: Iterable<Uint8Array>): Uint8Array[] {
  return Array.from(chunks, (chunk) => new Uint8Array(chunk))
}

/** Describes how two results differ; null if they do not. */
export function resultDifference(a: Result, b: Result): string | null {
  if (a.ending !== b.ending) return `${a.ending} ${shown(a.bytes)} and ${b.ending} ${shown(b.bytes)}`
  return Buffer.compare(a.bytes, b.bytes) === 0 ? null : contrasted(a.bytes, b.bytes)
}

/** Describes how two states differ; null if they do not. */
export function stateDifference(a: State, b: State, equal: (a: Uint8Array, b: Uint8Array) => boolean): string | null {
  const [one, other] = [Buffer.concat(a.snapshot), Buffer.concat(b.snapshot)]
  if (!one.equals(other) && !equal(new Uint8Array(one), new Uint8Array(other)))
    return `the snapshots are ${contrasted(one, other)}`
  const name = (['stateHash', 'stateSum', 'liveBytes'] as const).find((name) => a[name] !== b[name])
  return name === undefined ? null : `${name} is ${a[name]} and ${b[name]}`
}
