import { suite } from 'uvu'
import type { ClusterVersion } from '../../../src/core/protocol/cluster-version.ts'
import { assertSameInFormat, type Samples } from '../../support/formats/format-digest.ts'
import { LIMIT_CASES } from './limit-cases.ts'
import { ObservedStore, OWN_PARTS } from './observed-store.ts'

const test = suite('commands at the limits of each format')

test('have the pinned footprints, effects, replies and charges', () =>
  assertSameInFormat('limits', (version) =>
    Object.entries(LIMIT_CASES).map(([name, commands]) => [name, () => samplesOf(commands(), version)]),
  ))

function* samplesOf(commands: Iterable<Uint8Array>, version: ClusterVersion): Samples {
  const store = new ObservedStore(OWN_PARTS, version)
  for (const command of commands) yield* store.run(command)
}

test.run()
