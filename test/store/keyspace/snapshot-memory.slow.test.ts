import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import { apply } from '../../support/machines/apply.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { reduced } from '../../support/volumes.ts'

const test = suite('the memory that a snapshot in progress retains')

const MIB = 2 ** 20
const DATA_BYTES = 16 * MIB
/** What the reader lets the snapshot retain besides an eighth of what it has read, as the checkpointer does. */
const LIMIT_BYTES = MIB
/** A round changes this much. */
const ROUND_BYTES = MIB / 8
const ROUNDS = DATA_BYTES / ROUND_BYTES

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

/** The bytes of all reachable arrays. The second collection waits until the first has freed them. */
function reachableBytes(): number {
  collect()
  collect()
  return process.memoryUsage().arrayBuffers
}

type Run = (name: string, keys: string[], args?: string[]) => void
type Round = (run: Run, round: number) => void

function strings(prefix: string, size: number): Round {
  const count = ROUND_BYTES / size
  return (run, round) => {
    for (let i = 0; i < count; i++) run('set', [`${prefix}${round * count + i}`], ['x'.repeat(size)])
  }
}

const ELEMENTS = new Array<string>(Math.floor(ROUND_BYTES / 1000)).fill('x'.repeat(1000))
const push: Round = (run) => run('rpush', ['list'], ELEMENTS)
const fields: Round = (run, round) =>
  run(
    'hset',
    ['hash'],
    ELEMENTS.flatMap((value, i) => [`${i}.${round}`, value]),
  )
const reversed =
  (write: Round): Round =>
  (run, round) =>
    write(run, ROUNDS - 1 - round)

interface Case {
  readonly fill: Round
  /** Runs once, after the first steps of the snapshot. */
  readonly remove?: (run: Run) => void
  readonly change: Round
}

const flush = (run: Run) => run('flushall', [])
const LARGE_KEYS = Array.from({ length: DATA_BYTES / (32 << 10) }, (_, i) => `a${i}`)

const CASES: Record<string, Case> = {
  'overwritten strings': { fill: strings('a', 1024), change: reversed(strings('a', 1024)) },
  'overwritten fields of a hash': { fill: fields, change: fields },
  'a queue that is trimmed': {
    fill: push,
    change: (run, round) => {
      run('ltrim', ['list'], ['0', `${-1 - ELEMENTS.length}`])
      run('lpush', ['list'], ELEMENTS.with(0, `${round}`))
    },
  },
  'one DEL of many large strings': {
    fill: strings('a', 32 << 10),
    remove: (run) => run('del', LARGE_KEYS),
    change: strings('b', 32 << 10),
  },
  'DEL of a huge list': { fill: push, remove: (run) => run('del', ['list']), change: push },
  'FLUSHALL of small strings': { fill: strings('a', 1024), remove: flush, change: strings('b', 1024) },
  'FLUSHALL of large strings': { fill: strings('a', 32 << 10), remove: flush, change: push },
  'FLUSHALL of a huge list': { fill: push, remove: flush, change: strings('b', 1024) },
}

for (const [name, { fill, remove, change }] of Object.entries(CASES)) {
  test(`${name}: reading the snapshot while it reports too much bounds the memory`, () => {
    const store = new KeyValueMachine()
    const run: Run = (name, keys, args) => void apply(store, dataCommand(name, keys, args))
    for (let round = 0; round < ROUNDS; round++) fill(run, round)
    const before = reachableBytes()
    const snapshot = store.capture()
    const chunks = snapshot.chunks[Symbol.iterator]()
    for (let i = 0; i < 3; i++) chunks.next()
    remove?.(run)
    assert.ok(snapshot.waitingBytes < LIMIT_BYTES, 'a deletion alone takes no memory')
    let maxBytes = LIMIT_BYTES
    for (let round = 0; round <= ROUNDS / 2; round++) {
      change(run, round)
      let steps = 0
      for (; snapshot.waitingBytes > maxBytes; steps++) maxBytes += (chunks.next().value?.length ?? 0) / 8
      assert.ok(steps < 64, `the commands of round ${round} have waited for ${steps} of about 256 chunks`)
    }
    // Half of the data has changed. The allocator adds whole pages, and a leaf of a hash is not full.
    const grownBytes = reachableBytes() - before
    assert.ok(grownBytes < maxBytes + 3 * MIB, `the memory has grown by ${grownBytes} bytes`)
    snapshot.release()
    assert.is(snapshot.waitingBytes, 0)
  })
}

test('pinned records survive rollbacks, compaction and a clear, and end with the snapshot', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  for (let round = 0; round < reduced(12, 4); round++) {
    const keyspace = new Keyspace()
    const store = new KeyValueMachine(makeFirst(keyspace))
    const keys = Array.from({ length: 3000 }, (_, i) => Buffer.from(`${i}`))
    const put = (key: Buffer) => {
      const value = Buffer.alloc(random.pick([10, 300, 3000, 3000, 5000]), random.below(256))
      const expiresAt = random.pick([0, 0, 1000 + random.below(1000)])
      keyspace.put(key, 0, key.length, value, 0, value.length, expiresAt, random.below(1000))
    }
    const change = () => {
      const key = random.pick(keys)
      if (random.chance(0.1)) put(key)
      else if (round % 3 === 0 && random.chance(0.0005)) keyspace.clear()
      else keyspace.remove(key, 0, key.length)
    }
    keys.forEach(put)
    const expected = Buffer.concat([...store.snapshot()])
    const snapshot = store.capture()
    const chunks: Uint8Array[] = []
    const isAbandoned = round % 4 === 1
    for (const chunk of snapshot.chunks) {
      chunks.push(chunk)
      for (let i = 0; i < 60; i++) {
        change()
        keyspace.attempt(() => {
          for (let j = 0; j < 3; j++) change()
          return random.chance(0.5)
        })
      }
      keyspace.compact(1 << 18, true)
      assert.is(recordsOf(keyspace), keyspace.size, `EPAXOS_SEED=${seed}`)
      if (isAbandoned && chunks.length === 20) break
    }
    snapshot.release()
    assert.equal([recordsOf(keyspace), keyspace.records.pinnedBytes], [keyspace.size, 0], `EPAXOS_SEED=${seed}`)
    if (isAbandoned) continue
    const copy = new KeyValueMachine()
    copy.restore(chunks)
    assert.ok(Buffer.concat([...copy.snapshot()]).equals(expected), `EPAXOS_SEED=${seed}`)
  }
})

function recordsOf({ records }: Keyspace): number {
  return [...records.blocks()].filter((record) => record >= 0).length
}

/** A store makes its main keyspace first. */
function makeFirst(first: Keyspace): () => Keyspace {
  const made = [first]
  return () => made.pop() ?? new Keyspace()
}

test.run()
