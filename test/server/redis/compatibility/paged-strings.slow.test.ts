import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { NO_LIMITS } from '../../../../src/consensus/execution/allowance.ts'
import { ResultBuffer } from '../../../../src/consensus/execution/result-buffer.ts'
import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { scriptCommand, wideScript } from '../../../../src/store/encoding/script-command.ts'
import { Random } from '../../../support/random.ts'
import { requiring } from '../../../support/requirements.ts'
import { reduced, rounds, volume } from '../../../support/volumes.ts'
import { LocalClient } from '../local-client.ts'
import { RealRedis, redisBinary } from '../real-redis.ts'

/**
 * Random commands on strings run here and on a real Redis, at offsets around the ends of pages and the two lengths at
 * which a string moves into pages. Each run draws the same commands; `EPAXOS_SEED=N` draws others.
 */
const test = suite('long strings reply like a real Redis')

const ROUNDS = rounds(reduced(24, 8))
const COMMANDS = 250

const KEYS = ['a', 'b', 'c']
const EDGES = [0, 1000, 2000, 4096, 5000, 9000, 40_000]
const FAR_EDGES = [...EDGES, 1 << 20, 1_100_000]

type Command = readonly string[]

function randomCommand(random: Random, edges: readonly number[]): Command {
  const key = () => random.pick(KEYS)
  const byte = () => Math.max(0, random.pick(edges) + random.below(7) - 3)
  const bit = () => 8 * byte() + random.below(8)
  const signed = (offset: () => number) => (random.chance(0.3) ? -1 - offset() : offset())
  const part = () => random.pick(['x', '\0', '\x7f', '1']).repeat(random.pick([0, 1, 3, 999, 1000, 2500, 4200]))
  const range = () =>
    random.pick([[], [signed(byte), signed(byte)], [signed(bit), signed(bit), 'BIT'], [-1, -2], [-1e8, -2e8, 'BIT']])
  const type = () => random.pick(['u1', 'u8', 'i13', 'u63', 'i64'])
  const field = () =>
    random.pick([
      ['GET', type(), bit()],
      ['SET', type(), bit(), random.pick([0, -1, 77])],
      ['INCRBY', type(), bit(), random.below(1000) - 500],
    ])
  const operation = () => random.pick(['AND', 'OR', 'XOR', 'DIFF', 'DIFF1', 'ANDOR', 'ONE'])
  const kinds = [
    () => ['setbit', key(), bit(), random.below(2)],
    () => ['setbit', key(), bit(), 1],
    () => ['bitfield', key(), ...field(), 'OVERFLOW', random.pick(['WRAP', 'SAT', 'FAIL']), ...field(), ...field()],
    () => ['setrange', key(), byte(), part()],
    () => ['append', key(), part()],
    () => ['getbit', key(), bit()],
    () => ['bitcount', key(), ...range()],
    () => ['bitpos', key(), random.below(2), ...(random.chance(0.2) ? [signed(byte)] : range())],
    () => ['getrange', key(), signed(byte), signed(byte)],
    () => (random.chance(0.3) ? ['bitop', 'NOT', key(), key()] : ['bitop', operation(), key(), key(), key(), key()]),
    () =>
      random.pick([
        ['set', key(), part(), ...random.pick([[], ['GET'], ['KEEPTTL'], ['IFEQ', part()]])],
        ['getdel', key()],
        ['getex', key(), 'PERSIST'],
        ['pexpireat', key(), 4_000_000_000_000 + random.below(10)],
        ['copy', key(), key(), 'REPLACE'],
        ['rename', key(), key()],
        ['mget', key(), key()],
        ['incr', key()],
        ['llen', key()],
        ['sort', key()],
        ['type', key()],
      ]),
  ]
  return random.pick(kinds)().map(String)
}

/** Runs commands in a script that then exceeds its allowance for the reply. */
function runAndRollBack(store: KeyValueStore, commands: readonly Command[]): void {
  const text = "for _, call in ipairs(ARGV) do redis.pcall(unpack(cjson.decode(call))) end return ('x'):rep(100)"
  const args = commands.map((command) => Buffer.from(JSON.stringify(command)))
  const script = {
    text: Buffer.from(text),
    keys: [],
    args,
    database: 0,
    seed: 1,
    version: 2,
    isReadOnly: false,
  } as const
  const command = wideScript(scriptCommand(script))
  const result = new ResultBuffer()
  result.begin()
  result.allow({ ...NO_LIMITS, reply: 10 })
  store.stamp(command, 0, command.length, Date.now)
  store.apply(command, 0, command.length, result)
  assert.is(result.excess?.resource, 'reply')
}

/** A checkpoint that is written one chunk at a time, while commands execute. */
class Checkpoint {
  readonly #hash: string
  readonly #snapshot: ReturnType<KeyValueStore['capture']>
  readonly #rest: Iterator<Uint8Array>
  readonly #chunks: Uint8Array[] = []

  constructor(store: KeyValueStore) {
    this.#hash = store.stateHash()
    this.#snapshot = store.capture()
    this.#rest = this.#snapshot.chunks[Symbol.iterator]()
  }

  /** Returns whether the checkpoint is complete, and restores to the state at its start. */
  step(): boolean {
    const { done, value } = this.#rest.next()
    if (done !== true) return this.#chunks.push(value.slice()) === 0
    this.#snapshot.release()
    const restored = new KeyValueStore()
    restored.restore(this.#chunks)
    assert.is(restored.stateHash(), this.#hash)
    return true
  }
}

requiring(test, 'Redis 8')('across the paging threshold, through checkpoints and rolled-back scripts', async () => {
  const seed = Number(process.env.EPAXOS_SEED ?? 1)
  const random = new Random(seed)
  const redis = await RealRedis.start(redisBinary() as string)
  const store = new KeyValueStore()
  const client = new LocalClient(store)
  let pagedCount = 0
  const compare = async (commands: readonly Command[], where: string) => {
    for (const [at, theirs] of (await redis.ask(commands)).entries()) {
      const command = commands[at] as Command
      const ours = client.ask(command).toString('latin1')
      const shown = JSON.stringify([command.map((word) => word.slice(0, 20)), ours.slice(0, 60), theirs.slice(0, 60)])
      assert.ok(ours === theirs, `EPAXOS_SEED=${seed}, ${where}: ${shown}`)
    }
  }
  try {
    for (let round = 0; round < ROUNDS; round++) {
      const edges = round % 4 === 3 ? FAR_EDGES : EDGES.slice(0, 4 + (round % 4) + (round % 2))
      const draw = () => randomCommand(random, edges)
      await compare([['flushall']], `round ${round}`)
      let checkpoint: Checkpoint | null = null
      for (let step = 0; step < COMMANDS; step++) {
        if (checkpoint === null && random.chance(0.1)) checkpoint = new Checkpoint(store)
        if (random.chance(0.1)) runAndRollBack(store, Array.from({ length: 1 + random.below(8) }, draw))
        const key = random.pick(KEYS)
        const checks = [
          ['strlen', key],
          ['pexpiretime', key],
          ...(edges !== FAR_EDGES || step % 10 === 0 ? [['get', key]] : []),
        ]
        await compare([draw(), ...checks], `round ${round}, step ${step}`)
        if (store.typeOf(Buffer.from(key)) === 'string') pagedCount++
        if (random.chance(0.5) && checkpoint?.step()) checkpoint = null
        if (checkpoint === null && random.chance(0.03)) store.restore([...store.snapshot()].map((one) => one.slice()))
      }
      while (checkpoint?.step() === false);
    }
  } finally {
    redis.stop()
  }
  const share = pagedCount / (ROUNDS * COMMANDS)
  assert.ok(share > 0.2 && share < 0.9, `${share} of the inspected strings were paged`)
  volume('commands on long strings compared with Redis', ROUNDS * COMMANDS)
})

requiring(test, 'Redis 8')('ZSCAN returns a small sorted set whole and by score, like Redis', async () => {
  const redis = await RealRedis.start(redisBinary() as string)
  try {
    const client = new LocalClient()
    const members = Array.from({ length: 128 }, (_, at) => [String(((at * 37) % 50) / 4), `${at}`.padEnd(64, '.')])
    const scans = ['0', '0 COUNT 1', '77', '0 MATCH 1*', '0 COUNT 0', 'x'].map((rest) => `zscan z ${rest}`.split(' '))
    const commands = [['zadd', 'z', ...members.flat()], ...scans]
    assert.equal(
      commands.map((command) => client.ask(command).toString('latin1')),
      await redis.ask(commands),
    )
    for (const member of ['the 129th', 'x'.repeat(65)]) {
      client.ask(['zadd', 'z', '0', member])
      assert.not.match(client.say('zscan z 0'), /^\*2 \$1 0 /)
      client.ask(['zrem', 'z', member, '0'.padEnd(64, '.')])
    }
  } finally {
    redis.stop()
  }
})

test.run()
