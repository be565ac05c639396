/**
 * Checks the meter against reality: `npm run bench -- meter`. For every command in the command table, with tiny,
 * realistic and large elements, alone and in a script loop, the CPU time and the heap must stay below ten times what
 * the meter counted. The process exits with 1 otherwise. `COMMANDS=regexp` selects commands by name.
 *
 * All calls that meter/cases.ts derives for a command are tried briefly, and the worst one is measured for 50 ms.
 */

import { DEFINITIONS } from '../../src/store/commands/command-table.ts'
import type { CommandContext } from '../../src/store/commands/handler/command-context.ts'
import type { CommandDefinition } from '../../src/store/commands/handler/definition.ts'
import { sized } from '../harness/part.ts'
import { median, round } from '../harness/result.ts'
import { ALWAYS_FAIL, callsOf, REAL_LENGTHS, type Shape } from './cases.ts'
import { Fixture, typesFor } from './fixture.ts'
import { heapRatio, time } from './measure.ts'

const MAX_RATIO = 10
const RUN_MS = 50
const TRIAL_MS = 1

const TINY: readonly Shape[] = [8, 500, 20_000].map((count) => ({ count, lengths: [1] }))
const LARGE: readonly Shape[] = [4, 32, 256].map((count) => ({ count, lengths: [4096] }))
const REAL: readonly Shape[] = REAL_LENGTHS.map((lengths) => ({ count: 4000, lengths }))
/** The heap of a command on the smaller shapes is lost in the noise. */
const HEAP_SHAPES = [TINY.at(-1), LARGE.at(-1), REAL.at(-1)]

interface Call {
  readonly definition: CommandDefinition
  readonly args: readonly string[]
  readonly command: Uint8Array
  readonly fixture: Fixture
  readonly label: string
}

interface Finding {
  readonly ratio: number
  readonly label: string
}

/** What was measured for one command. */
class Findings {
  readonly alone: Finding[] = []
  readonly script: Finding[] = []
  readonly heap: Finding[] = []
  hasSucceeded = false
}

const fixtures = new Map<string, Fixture>()
const filter = new RegExp(process.env.COMMANDS ?? sized('', '^lrange$'))
const definitions = DEFINITIONS.filter(({ name }) => filter.test(name))
if (definitions.length === 0) throw new Error(`no command matches ${filter}`)
const failures: string[] = []

// The first write would otherwise pay for compiling the code that all writes share.
measureTimes(DEFINITIONS.find(({ name }) => name === 'set') as CommandDefinition, new Findings())

const findings = new Map(definitions.map((definition) => [definition, new Findings()]))
const heavy = [...findings].map(([definition, found]) => [found, measureTimes(definition, found)] as const)
const plantedLoop = planted((context) => {
  const { count } = context.open(context.keys[0], 'list')
  let sum = 0
  for (let i = 0; i < count; i++) sum += Math.sin(i)
  context.out.integer(Math.round(sum))
}, confirmedTime)
for (const [found, calls] of heavy) for (const call of calls) found.heap.push({ ...call, ratio: confirmedHeap(call) })
const plantedHeap = planted((context) => {
  const { elements } = context.open(context.keys[0], 'list')
  context.out.integer(Array.from(elements.entries(), ({ value }) => value.slice()).length)
}, confirmedHeap)
report()

/** Measures a command on all its fixtures. Returns the calls whose heap is worth measuring. */
function measureTimes(definition: CommandDefinition, found: Findings): Call[] {
  process.stderr.write(`${definition.name} `)
  const heavyCalls: Call[] = []
  for (const shape of [...TINY, ...LARGE, ...REAL]) {
    const trials = typesFor(definition).flatMap((type) =>
      callsOn(definition, type, shape).map((call) => {
        // The first run may compile the handler.
        if (shape === TINY[0]) time(call.fixture, call.command, TRIAL_MS)
        const timing = time(call.fixture, call.command, TRIAL_MS)
        found.hasSucceeded ||= timing.hasSucceeded
        return { call, ...timing }
      }),
    )
    if (trials.length === 0) continue
    // Every suspect is measured in full, because a short trial may have been disturbed.
    const [worst, ...others] = trials.sort((a, b) => b.ratio - a.ratio) as [(typeof trials)[0], ...typeof trials]
    for (const { call } of [worst, ...others.filter(({ ratio }) => ratio >= MAX_RATIO)]) {
      found.alone.push({ label: call.label, ratio: confirmedTime(call) })
    }
    if (!definition.flags.includes('internal')) {
      const { call, work } = worst
      const command = call.fixture.encodeLoop(definition, call.args, Math.max(2, Math.ceil(5e6 / (work + 3000))))
      found.script.push({ label: call.label, ratio: confirmedTime({ ...call, command }) })
    }
    // A command that counts less work than this cannot fill much heap without failing the check of its time.
    if (HEAP_SHAPES.includes(shape)) heavyCalls.push(...trials.filter(({ work }) => work > 1e6).map(({ call }) => call))
  }
  return heavyCalls
}

function callsOn(definition: CommandDefinition, type: string, shape: Shape): Call[] {
  const name = `${type} of ${shape.count} × ${shape.lengths.join('/')} B`
  const fixture = fixtures.get(name) ?? new Fixture(type, shape)
  fixtures.set(name, fixture)
  return callsOf(definition, shape).flatMap((args) => {
    const command = fixture.encode(definition, args)
    const shown = args.slice(0, 9).map((arg) => arg.replace(/^0{9,}/, '0…'))
    return command === null ? [] : { definition, args, command, fixture, label: `${shown.join(' ')} (${name})` }
  })
}

/** A garbage collection or a compilation can spoil a run, so a ratio near the limit is measured again for longer. */
function confirmedTime({ fixture, command }: Call): number {
  const { ratio } = time(fixture, command, RUN_MS)
  return ratio < MAX_RATIO / 2 ? ratio : Math.min(ratio, time(fixture, command, 5 * RUN_MS).ratio)
}

function confirmedHeap({ fixture, command }: Call): number {
  const { work } = time(fixture, command, 0)
  const ratio = heapRatio(fixture, command, work, false)
  return ratio < MAX_RATIO / 2 ? ratio : heapRatio(fixture, command, work, true)
}

/** Measures `LLEN` with a defective handler, to prove that the benchmark finds the defect. */
function planted(run: (context: CommandContext) => void, measure: (call: Call) => number): number {
  const definition = DEFINITIONS.find(({ name }) => name === 'llen') as CommandDefinition
  const original = definition.run
  Object.assign(definition, { run })
  try {
    return measure(callsOn(definition, 'list', TINY.at(-1) as Shape)[0] as Call)
  } finally {
    Object.assign(definition, { run: original })
  }
}

function report(): void {
  console.log('\nMeasured divided by counted: the lowest and the highest for CPU alone, and the highest for the rest.')
  console.log(`${'command'.padEnd(22)}   CPU alone  script    heap  worst call alone`)
  for (const [{ name }, found] of findings) {
    const { alone, script, heap, hasSucceeded } = found
    if (!hasSucceeded && !ALWAYS_FAIL.includes(name))
      failures.push(`${name}: no call succeeds; add one to bench/meter/cases.ts`)
    for (const kind of ['alone', 'script', 'heap'] as const) {
      for (const { ratio, label } of found[kind].sort((a, b) => b.ratio - a.ratio)) {
        if (!(ratio < MAX_RATIO)) failures.push(`${name} ${label}, ${kind}: ${round(ratio)} times what was counted`)
      }
    }
    const figures = [alone.at(-1), alone[0], script[0], heap[0]].map((one) =>
      (one?.ratio.toFixed(1) ?? '-').padStart(6),
    )
    console.log(`${name.padEnd(22)}${figures.slice(0, 2).join('')}  ${figures.slice(2).join('  ')}  ${alone[0]?.label}`)
  }
  const all = [...findings.values()].flatMap(({ alone }) => alone.map(({ ratio }) => ratio))
  console.log(`\n${definitions.length} commands; the median ratio of CPU time alone is ${round(median(all) ?? 0)}`)
  console.log(`planted defects: ${round(plantedLoop)} for an unmetered loop, ${round(plantedHeap)} for unmetered heap`)
  if (!(plantedLoop >= MAX_RATIO && plantedHeap >= MAX_RATIO)) failures.push('a planted defect was not found')
  for (const failure of failures) console.error(`FAILED ${failure}`)
  if (failures.length > 0) process.exitCode = 1
}
