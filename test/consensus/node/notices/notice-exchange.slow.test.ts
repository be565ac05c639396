import * as assert from 'uvu/assert'
import { RETAIN_MS } from '../../../../src/consensus/node/notices/notice-exchange.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { suite } from '../../../support/suite.ts'
import { throws } from '../../../support/throws.ts'
import { reduced } from '../../../support/volumes.ts'
import { NoticeWorld } from './notice-world.ts'

const test = suite('the exchange of notices')

const RUNS = reduced(40, 5)
const STATES = ['open', 'open', 'silent', 'closed'] as const

/** Every member broadcasts 20 notices, within two seconds. */
function broadcastAll(world: NoticeWorld, size?: number): void {
  for (let round = 0; round < 20; round++) {
    for (const id of world.ids) world.broadcast(id, size)
    world.run(100)
  }
}

const LASTING_FAULTS: Record<string, (world: NoticeWorld) => void> = {
  'a closed link': (world) => world.setBoth(0, [1], 'closed'),
  'a silent link': (world) => world.setBoth(0, [1], 'silent'),
  'a link that is silent in one direction': (world) => world.set(0, 1, 'silent'),
  'a chain of three relays': (world) => {
    for (const id of world.ids) world.setBoth(id, world.ids.slice(id + 2), 'closed')
  },
  'links that are always full': (world) => {
    for (const id of world.ids) world.link(0, id).otherBytes = 1 << 30
  },
}

for (const [name, inject] of Object.entries(LASTING_FAULTS)) {
  test(`every notice arrives across ${name}`, () => {
    const world = new NoticeWorld(new Random(1), 5)
    inject(world)
    broadcastAll(world)
    world.finish()
    assert.equal([world.delivered, world.losses], [20 * 5 * 4, 0])
  })
}

test('a notice crosses each link once without faults, also after a relay was needed', () => {
  const world = new NoticeWorld(new Random(1), 3)
  for (const state of ['closed', 'open'] as const) {
    world.setBoth(0, [1], state)
    broadcastAll(world)
  }
  world.sentBytes = 0
  broadcastAll(world, 20_000)
  world.finish()
  assert.ok(world.sentBytes < 1.05 * 20 * 3 * 2 * 20_000, `${world.sentBytes}`)
  for (const id of world.ids) assert.is(world.exchange(id).bytes, 0)
})

test('the few notices of one turn arrive, however small the share of memory is', () => {
  const world = new NoticeWorld(new Random(1), 2, 2000)
  for (const id of [0, 0, 0, 1, 1]) world.broadcast(id)
  world.finish()
  assert.equal([world.delivered, world.losses], [5, 0])
})

test('a trailing notice arrives after a short isolation of its sender, and is reported after a long one', () => {
  for (const isLong of [false, true]) {
    const world = new NoticeWorld(new Random(1), 3)
    world.setBoth(0, [1, 2], 'closed')
    world.broadcast(0)
    world.run(RETAIN_MS + (isLong ? 1000 : -1000))
    world.setBoth(0, [1, 2], 'open')
    world.finish()
    assert.equal([world.delivered, world.losses], isLong ? [0, 2] : [2, 0])
  }
})

test('a restart is reported as a loss only after a crash, and repeats no notice', () => {
  for (const isCrash of [false, true]) {
    const world = new NoticeWorld(new Random(1), 3)
    world.setBoth(0, [1], 'closed')
    world.attach(0)
    broadcastAll(world)
    if (!isCrash) world.exchange(0).end()
    world.run(1000)
    world.restart(0)
    broadcastAll(world)
    world.finish()
    assert.equal([world.delivered, world.losses], [2 * 20 * 3 * 2, isCrash ? 2 : 0])
  }
})

/** Runs random faults of links and new epochs; if `isHarsh`, also restarts, and bursts that exceed the memory. */
function runRandom(seed: number, isHarsh: boolean, hidesLosses = false): NoticeWorld {
  const random = new Random(seed)
  const world = new NoticeWorld(random, random.pick([2, 3, 3, 5]), isHarsh ? 1 << 17 : undefined)
  world.hidesLosses = hidesLosses
  for (let step = 0; step < 150; step++) {
    const [id, other, dice] = [random.pick(world.ids), random.pick(world.ids), random.below(100)]
    if (dice < 10) world.set(id, other, random.pick(STATES))
    else if (dice < 20) world.setBoth(id, dice < 17 ? [other] : world.ids, random.pick(STATES))
    else if (dice < 24) world.link(id, other).otherBytes = random.pick([0, 1 << 30])
    else if (dice < 27) world.attach(id)
    else if (dice < 29 && isHarsh) world.restart(id)
    else if (dice < 30 && isHarsh) world.exchange(id).end()
    else for (let count = dice < 33 ? 30 : 1; count > 0; count--) world.broadcast(id, 4 + random.below(1000))
    world.run(random.below(200))
  }
  for (const id of world.ids) world.setBoth(id, world.ids, 'open')
  if (world.ids.length > 2) world.setBoth(0, [1], random.pick(STATES))
  world.finish()
  return world
}

test('a notice from the beginning of a long startup arrives, and no loss is reported', () => {
  const world = new NoticeWorld(new Random(1), 3)
  world.exchange(0).end()
  world.run(1000)
  world.restart(0, RETAIN_MS + 1000)
  world.broadcast(0)
  world.run(RETAIN_MS + 1000)
  world.finish()
  assert.equal([world.delivered, world.losses], [2, 0])
})

test('random faults of links and new epochs lose no notice', () => {
  const first = freshSeed()
  for (let seed = first; seed < first + RUNS; seed++) assert.is(runRandom(seed, false).losses, 0, `seed ${seed}`)
})

test('with random restarts and too little memory, every loss is reported', () => {
  const first = freshSeed()
  for (let seed = first; seed < first + RUNS; seed++) runRandom(seed, true)
})

test('the checker finds a loss that is not reported', () => {
  throws(() => runRandom(1, true, true), /unreported gap/)
})

test.run()
