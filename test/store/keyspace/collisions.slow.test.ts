import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { hashed, hashKey } from '../../../src/core/engine/footprint.ts'
import { loadEngine } from '../../../src/core/engine/index.ts'
import { putCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Records } from '../../../src/store/keyspace/records/records.ts'
import { apply } from '../../support/machines/apply.ts'
import { Random } from '../../support/random.ts'
import { assertWithin } from '../../support/time-limits.ts'

const test = suite('keys that are chosen to collide')

const BLOCKS = 14
const COUNT = 2 ** BLOCKS
const LO_FACTOR = 0xcc9e2d51
/** The inverse of {@link LO_FACTOR} modulo 2³². */
const LO_INVERSE = 0xdee13bb1

const rotate = (word: number, bits: number) => (word << bits) | (word >>> (32 - bits))

/** One round of the unkeyed hash of footprints. */
function mix([lo, hi]: readonly [number, number], word: number): [number, number] {
  const step = (lane: number, factor: number) =>
    (Math.imul(rotate(lane ^ rotate(Math.imul(word, factor), 15), 13), 5) + 0xe6546b64) | 0
  const nextLo = step(lo, LO_FACTOR)
  return [nextLo, step(hi ^ nextLo, 0x1b873593)]
}

/**
 * Keys that are equal in all 64 bits of the unkeyed hash. For each block of two words there are two choices that lead
 * to the same state: the second word cancels the low lane, and a birthday search matches the high one.
 */
function collidingKeys(): Uint8Array[] {
  const random = new Random(1)
  let state: [number, number] = [0x9747b28c ^ (8 * BLOCKS), 0x5bd1e995]
  let keys: number[][] = [[]]
  while (keys.length < COUNT) {
    const seen = new Map<number, number[]>()
    for (;;) {
      const first = random.below(2 ** 32)
      const middle = mix(state, first)
      const block = [first, Math.imul(rotate(middle[0], 17), LO_INVERSE)]
      const end = mix(middle, block[1] as number)
      const other = seen.get(end[1])
      seen.set(end[1], block)
      if (other === undefined || other[0] === first) continue
      keys = keys.flatMap((key) => [key.concat(block), key.concat(other)])
      state = end
      break
    }
  }
  return keys.map((words) => new Uint8Array(Int32Array.from(words).buffer))
}

const KEYS = collidingKeys()

function newStore(): KeyValueMachine {
  const store = new KeyValueMachine()
  store.hashing.setKey(11, 12)
  return store
}

/** The number of records with which `action` compares a key. */
function comparisonsOf(action: () => void): number {
  const { isOf } = Records.prototype
  let count = 0
  Records.prototype.isOf = function (...args) {
    count++
    return isOf.apply(this, args)
  }
  try {
    action()
  } finally {
    Records.prototype.isOf = isOf
  }
  return count
}

test('the keys of these tests collide under the unkeyed hash', () => {
  const hashes = new Set<string>()
  for (const key of KEYS) {
    hashKey(key)
    hashes.add(`${hashed.lo} ${hashed.hi}`)
  }
  assert.equal([KEYS.length, hashes.size], [COUNT, 1])
})

test('inserting and restoring them takes a linear number of comparisons', () => {
  const [store, restored] = [newStore(), new KeyValueMachine()]
  const inserting = comparisonsOf(() => {
    for (const key of KEYS) apply(store, putCommand(key, 'v'))
  })
  const restoring = comparisonsOf(() => restored.restore(store.capture().chunks))
  assert.is(restored.size, COUNT)
  assert.ok(inserting < COUNT && restoring < COUNT, `${inserting} and ${restoring} comparisons`)
})

test('as members of a set, they do not share a scan cursor', () => {
  const store = newStore()
  for (let at = 0; at < COUNT; at += 256) apply(store, dataCommand('sadd', ['set'], KEYS.slice(at, at + 256)))
  const reply = apply(store, dataCommand('sscan', ['set'], ['0', 'COUNT', '10']))
  assert.ok(reply.length < 20 * 8 * BLOCKS, `one step returned ${reply.length} bytes`)
})

test('the engine indexes a footprint with patterned lanes as fast as a random one', async () => {
  const keys = 100_000
  const random = new Random(2)
  const cpuMsOf = async (loOf: (hi: number) => number) => {
    const engine = await loadEngine({ replicas: 3 })
    const footprint = new Uint32Array(1 + 2 * keys)
    footprint[0] = keys
    for (let hi = 0; hi < keys; hi++) footprint.set([loOf(hi), hi], 1 + 2 * hi)
    const before = process.cpuUsage()
    engine.dependencies(0, 1, footprint)
    return process.cpuUsage(before).user / 1000
  }
  const randomMs = await cpuMsOf(() => random.below(2 ** 32))
  for (const pattern of [(hi: number) => rotate(hi, 15), (hi: number) => -hi, () => 0]) {
    const ms = await cpuMsOf(pattern)
    assertWithin(ms, 10 * randomMs + 200, `CPU time for ${pattern}`)
  }
})

test.run()
