import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { OUTAGE_SILENCE_MS } from '../../../../src/core/protocol/timing.ts'
import { KeyValueStore } from '../../../../src/index.ts'
import { testCluster } from '../../../../src/testing/index.ts'
import { freshSeed } from '../../../support/random.ts'
import { rounds } from '../../../support/volumes.ts'
import { checkOutage, type Outage, SHORTEST_MS } from './failover.ts'
import { MIN_SLOW_MS } from './faults.ts'

const test = suite('no write returns from the past')

const LAN = { replicas: 3, durationMs: SHORTEST_MS, isAcrossRegions: false, isThrifty: false, requestTimeoutMs: 20_000 }

/** The gap of an idle replica begins at its last heartbeat, so the margin below the threshold is the larger one. */
const [BELOW_MS, ABOVE_MS] = [OUTAGE_SILENCE_MS - 300, OUTAGE_SILENCE_MS + 50]

const OUTAGES: Readonly<Record<string, Partial<Outage> & Pick<Outage, 'faults'>>> = {
  'a cut': { faults: { 1: 'cut' } },
  'a freeze': { faults: { 1: 'freeze' } },
  'a restart': { faults: { 1: 'crash' } },
  'a suspended machine': { faults: { 1: 'suspension' }, isAcrossRegions: true },
  'a suspension just above the threshold': { faults: { 1: 'suspension' }, isAcrossRegions: true, durationMs: ABOVE_MS },
  'a suspension just below the threshold': { faults: { 1: 'suspension' }, isAcrossRegions: true, durationMs: BELOW_MS },
  'a suspension that stops the monotonic clock': { faults: { 1: 'sleep' }, isAcrossRegions: true },
  'a brief suspension that stops the monotonic clock': { faults: { 1: 'sleep' }, durationMs: BELOW_MS },
  'a computation': { faults: { 1: 'busy' }, isAcrossRegions: true },
  'a brief computation': { faults: { 1: 'busy' }, durationMs: BELOW_MS },
  'a long command': { faults: { 1: 'long command' }, isAcrossRegions: true },
  'a member was slow': { faults: { 1: 'slow' }, durationMs: 2 * MIN_SLOW_MS },
  'the target and a forwarder were slow': {
    replicas: 5,
    faults: { 0: 'slow', 1: 'slow' },
    isAcrossRegions: true,
    durationMs: MIN_SLOW_MS,
  },
  'a thrifty proposal has waited in a link': { faults: { 1: 'silent cut, then a crash' }, isThrifty: true },
  'a forwarded batch has waited in a link': { faults: { 1: 'silent cut' }, isAcrossRegions: true },
  'a cut under full forwarding': { faults: { 1: 'silent cut' }, isAcrossRegions: true, isFullForwarding: true },
  'the target was cut off, and its forwarder crashed': {
    replicas: 5,
    faults: { 0: 'cut', 1: 'crash' },
    isAcrossRegions: true,
  },
}

for (const [name, outage] of Object.entries(OUTAGES)) {
  test(`after ${name}`, async () => {
    const first = freshSeed()
    for (let seed = first; seed < first + rounds(1); seed++) {
      const forwarded = await checkOutage({ ...LAN, ...outage, seed })
      assert.is(forwarded > 0, outage.isAcrossRegions === true, 'batches are forwarded across regions')
    }
  })
}

test('a replica that was cut off is ready only when it has caught up', async () => {
  const cluster = await testCluster({ machine: () => new KeyValueStore() })
  await cluster.partition([0])
  await cluster.advance(2000)
  for (let i = 0; i < 4; i++) await cluster.replica(1).put('large', new Uint8Array(600_000))
  await cluster.replica(1).put('large', 'last')
  const healed = cluster.heal()
  await cluster.replica(0).ready()
  assert.ok((await cluster.replica(0).get('large', { consistency: 'stale' })) === 'last')
  await healed
  await cluster.close()
})

test.run()
