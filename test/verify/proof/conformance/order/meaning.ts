/** The sorts and the constants of the model for one trace. Every value of a sort is a small number. */
import type { World } from '../../../../../proof/machine.ts'
import type { InstanceId, Vector } from '../../../../../src/core/engine/engine.ts'
import type { Footprint } from '../../../../../src/core/engine/footprint.ts'
import { CommandKind } from '../../../../../src/core/protocol/messages.ts'
import { countVotes } from '../../../../../src/core/protocol/quorums.ts'
import { type ComRecord, RecordType } from '../../../../../src/core/protocol/records.ts'
import { interferes } from '../../../../../src/testing/check/commands.ts'
import type { History } from './history.ts'
import { writes } from './reads.ts'
import type { EventOf, Executed, ReadKeys, Trace } from './trace.ts'

const NOOP = 0

/** The initial dependencies matter only to consensus, so this empty value stands for all of them. */
const NO_DEPENDENCIES = 1

const range = (length: number) => Array.from({ length }, (_, index) => index)

export class Meaning {
  readonly world: World
  readonly nodes: number[]
  readonly instances: number[]
  readonly #history: History
  /** The instances, row by row, and the number of the first one in each row. */
  readonly #ids: InstanceId[]
  readonly #rowStarts: number[]
  readonly #footprints: (Footprint | undefined)[] = []
  readonly #closers = new Set<number>()
  readonly #finals: number[] = []
  readonly #values: Vector[] = [[], []]
  readonly #valueNumbers = new Map<string, number>()
  readonly #sets: Uint8Array[] = []
  readonly #checkpointSets = new Map<string, number>()
  readonly #reads: EventOf<'read'>[] = []
  readonly #readNumbers = new Map<ReadKeys, number>()

  constructor({ quorums, highest }: Trace, history: History) {
    this.#history = history
    this.#ids = highest.flatMap((last, row) => range(last).map((index) => ({ row, slot: index + 1 })))
    this.#rowStarts = highest.map((_, row) => this.#ids.filter((id) => id.row < row).length)
    this.nodes = range(quorums.replicas)
    this.instances = range(this.#ids.length)
    for (const event of history.events) {
      if (event.kind === 'record') this.#learn(event)
      if (event.kind === 'apply' && event.closes) this.#closers.add(this.instanceOf(event.id))
      if (event.kind === 'read') this.#readNumbers.set(event.read, this.#reads.push(event) - 1)
    }
    this.world = {
      constants: { n: () => quorums.replicas, f: () => quorums.crashes, size: countVotes, ...this.#constants() },
      domains: {
        node: this.nodes,
        inst: this.instances,
        value: range(this.#values.length),
        set: range(2 ** quorums.replicas),
        read: range(this.#reads.length),
      },
    }
  }

  instanceOf({ row, slot }: InstanceId): number {
    return (this.#rowStarts[row] as number) + slot - 1
  }

  readOf(read: ReadKeys): number {
    return this.#readNumbers.get(read) as number
  }

  valueOf({ command, deps }: ComRecord): number {
    if (command === CommandKind.noop) return NOOP
    if (!this.#valueNumbers.has(`${deps}`)) this.#valueNumbers.set(`${deps}`, this.#values.push(deps) - 1)
    return this.#valueNumbers.get(`${deps}`) as number
  }

  /** Returns the record if it is a commit. A tentative one that a crash has lost never happened. */
  commitOf(event: EventOf<'record'>): ComRecord | undefined {
    const { record, isTentative } = event
    return record.type === RecordType.com && (!isTentative || this.#history.survives(event)) ? record : undefined
  }

  /** Returns a new value of the sort `ids`. */
  setOf(has: (instance: number) => boolean): number {
    const members = new Uint8Array(this.instances.length)
    for (const instance of this.instances) members[instance] = Number(has(instance))
    return this.#sets.push(members) - 1
  }

  /** Returns the same value of `ids` for equal sets, as `offered` needs. */
  setOfCheckpoint({ executed, beyond }: Executed): number {
    const text = JSON.stringify([executed, beyond])
    const isBeyond = ({ row, slot }: InstanceId) => beyond[row]?.includes(slot) === true
    const has = (x: number) => this.isWithin(executed, x) || isBeyond(this.#ids[x] as InstanceId)
    if (!this.#checkpointSets.has(text)) this.#checkpointSets.set(text, this.setOf(has))
    return this.#checkpointSets.get(text) as number
  }

  get allSets(): number[] {
    return range(this.#sets.length)
  }

  isWithin(prefixes: Vector, instance: number): boolean {
    const { row, slot } = this.#ids[instance] as InstanceId
    return slot <= (prefixes[row] ?? 0)
  }

  #learn(event: EventOf<'record'>): void {
    const { record } = event
    const x = this.instanceOf(record)
    // The last footprint counts: a slot is used again if its reservation was lost, so that no PreAccept has left.
    this.#footprints[x] = footprintIn(event) ?? this.#footprints[x]
    const commit = this.commitOf(event)
    if (commit === undefined) return
    const value = this.valueOf(commit)
    this.#finals[x] ??= value
  }

  #constants(): World['constants'] {
    const [ids, footprints, reads] = [this.#ids, this.#footprints, this.#reads]
    const closes = (x: number) => this.#closers.has(x)
    return {
      noop: () => NOOP,
      init: () => NO_DEPENDENCIES,
      final: (x: number) => this.#finals[x] ?? NOOP,
      has: (value: number, x: number) => this.isWithin(this.#values[value] as Vector, x),
      lists: (set: number, x: number) => this.#sets[set]![x] === 1,
      less: (x: number, y: number) => (ids[x]!.slot - ids[y]!.slot || ids[x]!.row - ids[y]!.row) < 0,
      closes,
      interfere: remembered(ids.length, (x, y) => {
        const [a, b] = [footprints[x], footprints[y]]
        return x !== y && (closes(x) || closes(y) || (a !== undefined && b !== undefined && interferes(a, b)))
      }),
      reader: (read: number) => reads[read]!.life.row,
      writes: (x: number, read: number) => closes(x) || writes(footprints[x], reads[read]!.read),
    }
  }
}

export function footprintIn({ record }: EventOf<'record'>): Footprint | undefined {
  if (record.type === RecordType.idx) return record.footprint
  return 'batch' in record ? record.batch?.footprint : undefined
}

/** Evaluates a relation between the numbers below `size` once for each pair. */
function remembered(size: number, relation: (x: number, y: number) => boolean): typeof relation {
  const results = new Int8Array(size * size)
  return (x, y) => {
    results[x * size + y] ||= relation(x, y) ? 1 : -1
    return results[x * size + y] === 1
  }
}
