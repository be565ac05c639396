import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { TTL_TICKS } from '../../../src/consensus/execution/age.ts'
import type { ChainStep } from '../../../src/consensus/execution/allowance.ts'
import { encodeForwarded } from '../../../src/consensus/execution/chains.ts'
import { areGroups, GroupReader } from '../../../src/consensus/execution/group-reader.ts'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { prepareGroup } from '../../../src/consensus/execution/prepare-group.ts'
import { ResultWriter } from '../../../src/consensus/execution/results.ts'
import { FootprintBuilder, MAX_FOOTPRINT_KEYS } from '../../../src/core/engine/footprint.ts'
import { MeteredMachine, type Needs, needing, statusesOf } from '../../support/machines/metered-machine.ts'
import { throws } from '../../support/throws.ts'
import { groupOf } from './pair.ts'
import { Replica } from './support.ts'

const test = suite('chains')

const step = (number: number, after = 0): ChainStep => ({ chain: 7, number, after })

/** A replica that has forwarded the batches of every chain. */
class Forwarding {
  readonly machine = new MeteredMachine()
  readonly replica: Replica
  #seen: string[] = []

  constructor() {
    const results = new ResultWriter()
    this.replica = new Replica(this.machine, 0, undefined, {
      hasWaiter: () => true,
      beforeCopy: (_, position) => {
        if (position === 'next') return results
        this.#seen.push(position)
        return null
      },
      afterCopy: () => this.#seen.push(statusesOf(results.take())),
    })
  }

  /** Executes the groups as one batch. Returns the statuses of its only group, or what has happened to each copy. */
  run(...groups: Uint8Array[]): string {
    this.#seen = []
    const results = this.replica.resultsOf({ footprint: Uint32Array.of(0), commands: Buffer.concat(groups) })
    return this.#seen.length > 0 ? this.#seen.join(' | ') : statusesOf(results as Uint8Array)
  }
}

const copy = (step: ChainStep, needs: readonly Needs[] = [{ growth: 1 }]) => [encodeForwarded(step, 0), groupOf(needs)]

test('forwarded batches execute in order, and each at most once', () => {
  const forwarding = new Forwarding()
  const copies = [2, 1, 1, 2, 3, 2].flatMap((number) => copy(step(number)))
  assert.is(forwarding.run(...copies), 'early | applied | past | applied | applied | past')
  assert.is(forwarding.machine.liveBytes, 3)
})

test('a late copy does not run the commands at which the first copy halted', () => {
  const forwarding = new Forwarding()
  const halting = copy(step(1), [{ growth: 1000 }, { growth: 1 }])
  assert.is(forwarding.run(...halting), 'applied deferred')
  assert.is(forwarding.run(...halting), 'past')
  assert.is(forwarding.machine.liveBytes, 1000)
})

test('a copy has no effect once its chain may have expired', () => {
  const forwarding = new Forwarding()
  const { sessions } = forwarding.replica.executor
  assert.is(forwarding.run(...copy(step(1))), 'applied')
  for (let i = 0; i <= TTL_TICKS; i++) sessions.tick(sessions.ticks, 0, 0, 1)
  assert.is(sessions.size, 0)
  assert.is(forwarding.run(...copy(step(1))), 'closed')
  assert.is(forwarding.run(encodeForwarded(step(2, 1), sessions.ticks), groupOf([{}])), 'applied')
})

test('a client can send no step, and a step must come after what it abandons', () => {
  for (const group of [encodeForwarded(step(1), 0), groupOf([{}], { stream: step(1) })]) {
    throws(() => prepareGroup(group, new MeteredMachine(), new FootprintBuilder()), 'malformed')
  }
  for (const group of [encodeForwarded(step(1, 1), 0), groupOf([{}], { stream: step(1, 1) })]) {
    assert.not.ok(areGroups(group, new GroupReader()))
  }
})

test('the largest group leaves room for the keys of its chains', () => {
  const machine = new MeteredMachine()
  const prepare = (count: number) => {
    machine.footprint = (_bytes, _start, _end, keys) => {
      for (let i = 0; i < count; i++) keys.write(Uint8Array.of(1))
    }
    prepareGroup(encodeGroup([needing({})]), machine, new FootprintBuilder())
  }
  prepare(MAX_FOOTPRINT_KEYS - 2)
  throws(() => prepare(MAX_FOOTPRINT_KEYS - 1), 'too_large')
})

test.run()
