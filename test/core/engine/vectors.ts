/** The test vectors of docs/engine.md: records them from the reference, and runs them on any engine. */
import type { Engine, Vector } from '../../../src/core/engine/engine.ts'
import { hashed, hashKey } from '../../../src/core/engine/footprint.ts'
import { ReferenceEngine } from '../../../src/core/engine/reference.ts'
import { Random } from '../../support/random.ts'
import { Reborn } from './reborn.ts'
import { Schedule, type Shape } from './schedule.ts'

export const VECTORS_FILE = new URL('../../../src/core/engine/generated/engine-vectors.json', import.meta.url)

/** The name of a call, its arguments, and last its result. */
type Call = readonly [name: string, ...rest: unknown[]]

export interface Vectors {
  readonly abiVersion: number
  readonly hashes: readonly (readonly [hex: string, lo: number, hi: number])[]
  readonly cases: readonly { readonly name: string; readonly rows: number; readonly calls: readonly Call[] }[]
}

type Words = readonly number[]

const words = (list: Words) => Uint32Array.from(list)

/** Each call of the vectors, on the interface `Engine`. */
const CALLS = {
  dependencies: (engine: Engine, row: number, slot: number, footprint: Words) =>
    engine.dependencies(row, slot, words(footprint)),
  enter: (engine: Engine, row: number, slot: number, footprint: Words) => engine.enter(row, slot, words(footprint)),
  // No vector has a conflict in this slot, so none is left out as the instance itself.
  conflicts: (engine: Engine, footprint: Words, beyond: Vector) =>
    engine.conflicts(0, Number.MAX_SAFE_INTEGER, words(footprint), beyond).flatMap(({ row, slot }) => [row, slot]),
  writers: (engine: Engine, lo: number, hi: number) => engine.writers(lo, hi),
  writersBeyond: (engine: Engine, keys: Words, beyond: Vector) => [...engine.writersBeyond(words(keys), beyond)],
  commit: (engine: Engine, row: number, slot: number, deps: Vector) => engine.commit(row, slot, deps),
  commitNoop: (engine: Engine, row: number, slot: number) => engine.commit(row, slot, null),
  execute: (engine: Engine) => [...engine.execute()],
  blocker: (engine: Engine, row: number, slot: number, maxWork: number) => {
    const blocker = engine.blocker(row, slot, maxWork)
    return blocker && [blocker.row, blocker.slot]
  },
  pending: (engine: Engine) => engine.pending,
  truncate: (engine: Engine, floor: Vector) => engine.truncate(floor),
  restart: (engine: Engine, floor: Vector) => engine.restart(floor),
  enterExecuted: (engine: Engine, row: number, slot: number, footprint: Words | null) =>
    engine.enterExecuted(row, slot, footprint && words(footprint)),
  footprint: (engine: Engine, row: number, slot: number) => {
    const footprint = engine.footprint(row, slot)
    return footprint && [...footprint]
  },
}

export const CALL_NAMES: readonly string[] = Object.keys(CALLS)

/** The name of each refusal, by a part of its message. */
const REFUSALS = {
  'invalid row': 'invalid_row',
  'invalid slot': 'invalid_slot',
  'invalid vector': 'invalid_vector',
  'invalid footprint': 'invalid_footprint',
  'payload is unknown': 'unknown_payload',
  'not all instances have executed': 'not_executed',
  'already known': 'already_known',
}

function resultOf(engine: Engine, name: string, args: readonly unknown[]): unknown {
  try {
    return (CALLS[name as keyof typeof CALLS] as (...all: unknown[]) => unknown)(engine, ...args) ?? null
  } catch (error) {
    const refusal = Object.entries(REFUSALS).find(([text]) => (error as Error).message.includes(text))
    if (!(error instanceof RangeError) || refusal === undefined) throw error
    return refusal[1]
  }
}

/** Returns the first call whose result differs from the vectors; null if there is none. */
export function firstDifference({ cases }: Vectors, open: (rows: number) => Engine): string | null {
  for (const { name, rows, calls } of cases) {
    const engine = open(rows)
    for (const [at, call] of calls.entries()) {
      const result = JSON.stringify(resultOf(engine, call[0], call.slice(1, -1)))
      if (result !== JSON.stringify(call.at(-1))) return `${name}, call ${at}: ${JSON.stringify(call)}, got ${result}`
    }
  }
  return null
}

/** Returns a reference engine that appends its calls to a list. It makes each call twice, on two engines. */
function recording(rows: number, calls: Call[]): Engine {
  const [driven, recorded] = [new ReferenceEngine(rows), new ReferenceEngine(rows)]
  const record = (method: string, given: readonly unknown[]) => {
    const args = given.map((arg) => (arg instanceof Uint32Array || Array.isArray(arg) ? [...arg] : arg))
    const name = method === 'commit' && args[2] === null ? 'commitNoop' : method
    if (name === 'commitNoop') args.pop()
    if (name === 'conflicts') args.splice(0, 2)
    if (name === 'blocker') args[2] ??= 1000
    calls.push([name, ...args, resultOf(recorded, name, args)])
  }
  return new Proxy(driven, {
    get(_, method: keyof Engine) {
      const member = driven[method]
      if (method === 'pending') record(method, [])
      if (typeof member !== 'function') return member
      return (...args: unknown[]) => {
        record(method, args)
        return Reflect.apply(member, driven, args)
      }
    },
  })
}

const PLAIN: Shape = {
  replicas: 3,
  operations: 130,
  keys: 3,
  keysPerInstance: 2,
  alike: 1,
  reads: 0.3,
  barriers: 0.05,
  noops: 0.1,
  holes: 0.05,
  late: 0.2,
  arbitrary: 0.1,
  window: 12,
}

const RANDOM_CASES: Readonly<Record<string, Partial<Shape>>> = {
  ...Object.fromEntries(Array.from({ length: 16 }, (_, at) => [`rows: ${at + 1}`, { replicas: at + 1 }])),
  'one hot key': { operations: 1200, keys: 1, reads: 0, barriers: 0, late: 0.05, arbitrary: 0, window: 60 },
  'mostly reads': { operations: 700, reads: 0.7, barriers: 0, window: 30 },
  'barriers and no-ops': { operations: 500, barriers: 0.25, noops: 0.25 },
  'arbitrary vectors': { operations: 500, replicas: 2, arbitrary: 0.7, window: 30 },
  'large footprints': { operations: 60, keys: 400, keysPerInstance: 150, alike: 4, barriers: 0 },
}

function randomCalls(shape: Shape, seed: number): Call[] {
  const calls: Call[] = []
  const engine = recording(shape.replicas, calls)
  const schedule = new Schedule(new Random(seed), shape, shape.replicas % 2 === 0 ? new Reborn(engine) : engine)
  while (calls.length < shape.operations) schedule.step()
  schedule.drain()
  return calls
}

const [WRITE, LAST, HIGH] = [[1, 7, 9], Number.MAX_SAFE_INTEGER, 2 ** 32]

const BACKLOG = Array.from({ length: 300 }, (_, at) => at)
const MANY_KEYS = [1100, ...Array.from({ length: 1100 }, (_, at) => [at, 0]).flat()]

/** Cases of two rows, without their results. */
const WRITTEN_CASES: Readonly<Record<string, readonly Call[]>> = {
  'a cycle of two instances': [
    ['dependencies', 0, 1, WRITE],
    ['dependencies', 1, 1, WRITE],
    ['commit', 0, 1, [0, 1]],
    ['execute'],
    ['blocker', 0, 1, 1],
    ['blocker', 0, 1, 2],
    ['commit', 1, 1, [1, 0]],
    ['execute'],
    ['truncate', [1, 1]],
  ],
  'a dependency that does not depend on its own row': [
    ['enter', 0, 1, WRITE],
    ['enter', 0, 2, WRITE],
    ['enter', 1, 1, WRITE],
    ['commit', 0, 2, [0, 0]],
    ['commit', 1, 1, [2, 0]],
    ['execute'],
    ['commitNoop', 0, 1],
    ['execute'],
  ],
  'a later instance that waits for fewer footprints': [
    ['enter', 0, 1, WRITE],
    ['enter', 0, 2, [0]],
    ['commit', 0, 1, [0, 5]],
    ['commit', 0, 2, [1, 1]],
    ['execute'],
    ['commitNoop', 1, 1],
    ['execute'],
  ],
  'a restart at slots beyond 32 bits': [
    ['restart', [HIGH - 1, LAST - 2]],
    ['enterExecuted', 0, HIGH, WRITE],
    ['enterExecuted', 1, LAST - 1, null],
    ['dependencies', 1, LAST, WRITE],
    ['dependencies', 0, HIGH + 1, [0, 7, 9]],
    ['commit', 0, HIGH + 1, [HIGH, LAST]],
    ['blocker', 0, HIGH + 1, 1000],
    ['commit', 1, LAST, [HIGH, LAST - 1]],
    ['execute'],
    ['truncate', [HIGH + 1, LAST]],
    ['writers', 7, 9],
  ],
  'a backlog that executes at once': [
    ...BACKLOG.map((at): Call => ['enter', at % 2, 1 + (at >> 1), [1, at % 2 === 0 ? 0 : at % 7, 0]]),
    ...BACKLOG.map((at): Call => ['commit', at % 2, 1 + (at >> 1), [(at + 1) >> 1, at >> 1]]).reverse(),
    ['execute'],
    ['truncate', [150, 150]],
  ],
  'more keys than a small table holds': [
    ['enter', 0, 1, MANY_KEYS],
    ['writersBeyond', MANY_KEYS.slice(1), [0, 0]],
    ['commit', 0, 1, [0, 0]],
    ['execute'],
    ['truncate', [1, 0]],
    ['dependencies', 1, 1, MANY_KEYS],
  ],
  refusals: [
    ['enter', 2, 1, WRITE],
    ...[0, -1, 1.5, LAST + 1].map((slot): Call => ['enter', 0, slot, WRITE]),
    ['enter', 0, 1, [2, 7, 9]],
    ['commit', 0, 1, [0, 0]],
    ['enter', 0, 1, WRITE],
    ...[-1, 0.5, LAST + 1].map((slot): Call => ['commit', 0, 1, [0, slot]]),
    ['enterExecuted', 0, 1, WRITE],
    ['truncate', [1, 0]],
    ['commit', 0, 1, [0, 0]],
    ['execute'],
  ],
}

function hashOf(length: number): Vectors['hashes'][number] {
  const key = Buffer.from(Array.from({ length }, (_, at) => 200 + 37 * at))
  hashKey(key)
  return [key.toString('hex'), hashed.lo, hashed.hi]
}

/** Returns the text of the file, with one call per line. */
export function vectorsText(): string {
  const written = Object.entries(WRITTEN_CASES).map(([name, calls]) => {
    const engine = new ReferenceEngine(2)
    return { name, rows: 2, calls: calls.map((call): Call => [...call, resultOf(engine, call[0], call.slice(1))]) }
  })
  const drawn = Object.entries(RANDOM_CASES).map(([name, changes], at) => {
    const shape = { ...PLAIN, ...changes }
    return { name, rows: shape.replicas, calls: randomCalls(shape, 1 + at) }
  })
  const hashes = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 31, 200].map(hashOf)
  const vectors: Vectors = { abiVersion: 1, hashes, cases: [...written, ...drawn] }
  return `${JSON.stringify(vectors).replaceAll(/(?=\["|\{"name)/g, '\n')}\n`
}
