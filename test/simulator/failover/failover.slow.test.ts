import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { freshSeed } from '../../support/random.ts'
import { rounds } from '../../support/volumes.ts'
import { checkOutage, type Outage, SHORTEST_MS } from './failover.ts'

const test = suite('no write returns from the past')

const LAN = { replicas: 3, durationMs: SHORTEST_MS, isAcrossRegions: false, isThrifty: false, requestTimeoutMs: 20_000 }

const OUTAGES: Readonly<Record<string, Partial<Outage> & Pick<Outage, 'faults'>>> = {
  'a cut': { faults: { 1: 'cut' } },
  'a freeze': { faults: { 1: 'freeze' } },
  'a restart': { faults: { 1: 'crash' } },
  'a suspended machine': { faults: { 1: 'suspension' }, isAcrossRegions: true, durationMs: 4000 },
  'a thrifty proposal has waited in a link': { faults: { 1: 'silent cut, then a crash' }, isThrifty: true },
  'a forwarded batch has waited in a link': { faults: { 1: 'silent cut' }, isAcrossRegions: true },
  'the target was cut off, and its forwarder crashed': {
    replicas: 5,
    faults: { 0: 'cut', 1: 'crash' },
    isAcrossRegions: true,
  },
}

for (const [name, outage] of Object.entries(OUTAGES)) {
  test(`after ${name}`, async () => {
    const first = freshSeed()
    for (let seed = first; seed < first + rounds(2); seed++) {
      const forwarded = await checkOutage({ ...LAN, ...outage, seed })
      assert.is(forwarded > 0, outage.isAcrossRegions === true, 'batches are forwarded across regions')
    }
  })
}

test.run()
