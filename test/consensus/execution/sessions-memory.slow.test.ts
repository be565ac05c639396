import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import * as assert from 'uvu/assert'
import { Status } from '../../../src/consensus/execution/results.ts'
import type { Session } from '../../../src/consensus/execution/session.ts'
import { SessionRegistry } from '../../../src/consensus/execution/sessions.ts'
import { limitsWithin, memoryOf, SESSION_LIMITS } from '../../../src/consensus/execution/sweep.ts'
import { latin1 } from '../../../src/core/base/bytes.ts'
import { restore } from '../../support/machines/sessions.ts'
import { suite } from '../../support/suite.ts'

const test = suite('the memory of sessions')

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

const MIB = 2 ** 20

/** Just above a power of two, where maps and rings have the most unused room. */
const COUNT = 33_000

const BYTE = Uint8Array.of(1)

function heldBytes(): number {
  collect()
  collect()
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

function open(registry: SessionRegistry, i: number): Session {
  return registry.open(longName(i)) as Session
}

function longName(i: number): string {
  return latin1(Buffer.from(String(i).padStart(64, 'x')))
}

/** Each adds one more of something to the registry. */
const SHAPES: Record<string, (registry: SessionRegistry, i: number) => void> = {
  'sessions with one distant request': (registry, i) => open(registry, i).enter(1000, BYTE),
  tombstones: (registry, i) => registry.expire(longName(i)),
  'distant request numbers': (registry, i) => open(registry, 0).enter(100 + 30 * i, BYTE),
  'short results': (registry, i) => open(registry, 0).enter(1 + i, new Uint8Array(10)),
  'longer results': (registry, i) => open(registry, 0).enter(1 + i, new Uint8Array(100)),
  'sessions that once had a long pipeline': (registry, i) => {
    if (i % 4 > 0) return
    const session = open(registry, i)
    for (let number = 1; number <= 200; number++) session.enter(number, BYTE)
    session.trim(199)
  },
}

for (const [what, add] of Object.entries(SHAPES)) {
  test(`the estimate covers ${what}`, () => {
    const before = heldBytes()
    const registry = new SessionRegistry()
    for (let i = 0; i < COUNT; i++) add(registry, i)
    const bytes = heldBytes() - before
    // The margin is for compiled code.
    assert.ok(bytes < registry.memoryBytes + MIB / 2, `${bytes} bytes, estimated ${registry.memoryBytes}`)
  })
}

test('both kinds of sessions at their limits fit into the share', () => {
  for (const shareBytes of [16 * MIB, 42 * MIB, 1024 * MIB]) {
    const limits = limitsWithin(shareBytes, SESSION_LIMITS)
    assert.ok(memoryOf(limits) + memoryOf({ ...limits, tombstones: 0 }) <= shareBytes)
  }
})

test('a replica that omits results has the same replicated state, and never applies their requests again', () => {
  const [small, large] = [new SessionRegistry(), new SessionRegistry()]
  small.maxHeldBytes = 2 * MIB
  for (const registry of [small, large]) {
    for (let i = 0; i < 50; i++) open(registry, i).enter(1, new Uint8Array(MIB + i).fill(i))
    open(registry, 50).enter(1, new Uint8Array(1000))
  }
  assert.ok(small.memoryBytes < 3 * MIB, `${small.memoryBytes} bytes`)
  const restored = new SessionRegistry()
  restore(restored, small.capture().chunks)
  const statuses = (registry: SessionRegistry) => [0, 49, 50].map((i) => open(registry, i).classify(1, 0))
  assert.equal(statuses(large), [Status.kept, Status.kept, Status.kept])
  for (const registry of [small, restored]) {
    assert.equal(statuses(registry), [Status.kept, Status.gone, Status.kept])
    assert.equal([registry.hash(), registry.kept], [large.hash(), large.kept])
  }
  const swept = [small, restored, large].map((registry) => {
    open(registry, 48).trim(1)
    registry.expire(longName(47))
    return [registry.sweep(0, 16 * MIB), registry.hash(), registry.memoryBytes]
  })
  assert.equal(swept[0], swept[2])
  assert.equal(swept[1], swept[2])
})

test.run()
