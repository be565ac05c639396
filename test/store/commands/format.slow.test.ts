import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ALWAYS_FAIL, callsOf, type Shape, syntaxesOf } from '../../../bench/meter/cases.ts'
import { Fixture, typesFor } from '../../../bench/meter/fixture.ts'
import { NO_LIMITS } from '../../../src/consensus/execution/allowance.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import { type ClusterVersion, FORMAT_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { meter } from '../../../src/store/base/meter.ts'
import { DEFINITIONS } from '../../../src/store/commands/command-table.ts'
import type { CommandDefinition } from '../../../src/store/commands/handler/definition.ts'
import {
  assertPinned,
  assertSameInFormat,
  frozenIn,
  type Pin,
  type Samples,
  VERSIONS,
} from '../../support/formats/format-digest.ts'

const test = suite('the command table')

const SMALL: Shape = { count: 8, lengths: [1] }

/** The data, the version of RESP and the allowance of each run. Only a deletion passes without any work. */
const RUNS = [
  [SMALL, 2, NO_LIMITS],
  [SMALL, 2, { ...NO_LIMITS, work: 0 }],
  [{ count: 200, lengths: [24, 36, 64, 300] }, 3, NO_LIMITS],
] as const

const fixtures = new Map<string, Fixture>()

const SEPARATOR = ' ; '

test('has the pinned syntax, and an older format knows only the commands that it had', () => {
  for (const version of VERSIONS) {
    const known = DEFINITIONS.filter(({ since }) => since <= version.format)
    if (version.format === FORMAT_VERSION) {
      const pins = known.map((one): Pin => [one.name, () => syntaxesOf(one).join(SEPARATOR)])
      assertPinned('syntax', version, pins)
    } else {
      const names = known.map(({ name }) => name).sort()
      const remedy = 'a new command needs `since`, with a format that is not frozen: see CONTRIBUTING.md'
      assert.equal(names, [...frozenIn('syntax', version).keys()].sort(), remedy)
    }
  }
})

test('has the pinned effects, replies and charges', () =>
  assertSameInFormat('commands', (version) => DEFINITIONS.map((one) => [one.name, () => samplesOf(one, version)])))

/** Makes each call that the syntax of a command describes in this format, always on the same data. */
function* samplesOf(definition: CommandDefinition, version: ClusterVersion): Samples {
  const syntaxes = frozenIn('syntax', version).get(definition.name)?.split(SEPARATOR)
  const keys = new FootprintBuilder()
  let hasSucceeded = false
  for (const [shape, resp, allowance] of RUNS) {
    for (const type of typesFor(definition)) {
      const fixture = fixtureOf(type, shape, version)
      const { store, result } = fixture
      for (const args of callsOf(definition, shape, syntaxes)) {
        const command = fixture.encode(definition, args, resp)
        if (command === null) continue
        store.footprint(command, 0, command.length, keys)
        const work = fixture.apply(command, allowance)
        hasSucceeded ||= fixture.hasSucceeded
        yield `${work} ${meter.peakMemory} ${store.liveBytes} ${result.excess?.resource}`
        yield* [command, keys.take(), result.copy(), store.stateHash()]
        if (definition.isWrite) fixture.reset()
      }
    }
  }
  assert.is(hasSucceeded, !ALWAYS_FAIL.includes(definition.name), `whether a call of ${definition.name} succeeds`)
}

function fixtureOf(type: string, shape: Shape, version: ClusterVersion): Fixture {
  const name = `${type} ${shape.count} ${version.format}`
  const fixture = fixtures.get(name) ?? new Fixture(type, shape, version)
  fixtures.set(name, fixture)
  return fixture
}

test.run()
