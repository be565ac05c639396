import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Random } from '../../../support/random.ts'
import { requiring } from '../../../support/requirements.ts'
import { rounds, volume } from '../../../support/volumes.ts'
import { LocalClient } from '../local-client.ts'
import { RealRedis, redisBinary } from '../real-redis.ts'
import { dense, elements, elementWith, REGISTERS, valueIn } from './hyperloglogs.ts'

/** These tests cover the sizes and ranks that the few elements of `types.slow.test.ts` never reach. */
const test = suite('HyperLogLogs count as in a real Redis')

const ENCODING_AT = 4
const HEADER_BYTES = 16

/** A store and a real Redis that get the same commands. */
class Both {
  readonly #client = new LocalClient()
  readonly #redis: RealRedis

  constructor(redis: RealRedis) {
    this.#redis = redis
  }

  /** Asserts that both have the same reply. */
  async run(...command: readonly (string | Uint8Array)[]): Promise<void> {
    const [theirs] = await this.#redis.ask([command])
    assert.is(this.#client.ask(command).toString('latin1'), theirs, command.slice(0, 2).join(' '))
  }

  /** Asserts that the count, the encoding and the registers of a key are equal. Returns the encoding. */
  async compare(key: string): Promise<'sparse' | 'dense'> {
    await this.run('pfcount', key)
    volume('HyperLogLogs compared with those of a real Redis', 1)
    const [ours, theirs] = await this.#valuesOf(key)
    assert.is(ours[ENCODING_AT], theirs[ENCODING_AT])
    // The sparse encoding has several ways to split a run, so the registers are compared in the dense one.
    await this.run('set', 'registers', NO_RANKS)
    await this.run('pfmerge', 'registers', key)
    await this.run('getrange', 'registers', String(HEADER_BYTES), '-1')
    return ours[ENCODING_AT] === 0 ? 'dense' : 'sparse'
  }

  /** Gives each side the value of the other one, as an import and an export do. */
  async swap(key: string): Promise<void> {
    const [ours, theirs] = await this.#valuesOf(key)
    this.#client.ask(['set', key, theirs])
    await this.#redis.ask([['set', key, ours]])
  }

  async #valuesOf(key: string): Promise<[ours: Buffer, theirs: Buffer]> {
    const [theirs = ''] = await this.#redis.ask([['get', key]])
    return [valueIn(this.#client.ask(['get', key])), valueIn(Buffer.from(theirs, 'latin1'))]
  }
}

const NO_RANKS = dense(() => 0)

function testBoth(title: string, body: (both: Both) => Promise<void>): void {
  requiring(test, 'Redis 8')(title, async () => {
    const redis = await RealRedis.start(redisBinary() as string)
    try {
      await body(new Both(redis))
    } finally {
      redis.stop()
    }
  })
}

testBoth('while a value grows from sparse to dense, and moves between the two servers', async (both) => {
  const encodings = new Set<string>()
  for (let count = 0, step = 0; count < Math.max(5000, rounds(30_000)); step++) {
    const added = elements(count, count + Math.min(1 + (count >>> 4), 10_000))
    count += added.length
    await both.run('pfadd', 'k', ...added)
    if (step % 3 === 0) await both.swap('k')
    encodings.add(await both.compare('k'))
  }
  assert.equal([...encodings], ['sparse', 'dense'])
})

testBoth('for unions of sparse and dense values', async (both) => {
  const sizes = [0, 50, 1200, 4000]
  for (const left of sizes) {
    for (const right of sizes) {
      await both.run('flushall')
      await both.run('pfadd', 'left', ...elements(0, left))
      await both.run('pfadd', 'right', ...elements(1000, 1000 + right))
      await both.run('pfcount', 'left', 'missing', 'right')
      await both.run('pfmerge', 'left', 'missing', 'right')
      await both.compare('left')
    }
  }
})

testBoth('for elements of every rank, in adjacent registers at both ends', async (both) => {
  const random = new Random(1)
  for (let rank = 1; rank <= 51; rank++) {
    const indexes = Array.from({ length: 30 }, () => (REGISTERS - 10 + random.below(20)) % REGISTERS)
    await both.run('pfadd', 'k', ...indexes.map((index) => elementWith(index, rank)))
    await both.swap('k')
    assert.is(await both.compare('k'), rank <= 32 ? 'sparse' : 'dense')
  }
})

testBoth('for the registers of up to 2⁶² elements', async (both) => {
  const random = new Random(1)
  for (let minRank = 0; minRank <= 48; minRank++) {
    const value = dense(() => Math.min(51, minRank + Math.clz32(random.below(2 ** 32))))
    await both.run('set', 'k', value)
    await both.compare('k')
  }
})

test.run()
