import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Allowance, RESOURCES } from '../../../src/consensus/execution/allowance.ts'
import { NOT_WANTED } from '../../../src/consensus/execution/result-buffer.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { randomCommand, randomMix } from '../../server/redis/compatibility/random-commands.ts'
import { LocalClient } from '../../server/redis/local-client.ts'
import { applyMetered, MeteredStore } from '../../support/machines/metered.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { reduced, rounds, volume } from '../../support/volumes.ts'

const test = suite('random commands with small allowances')

/** Runs the commands in ARGV, each of which follows its number of arguments. */
const SCRIPT = `local at, replies = 1, {}
while at <= #ARGV do
  replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
  at = at + ARGV[at] + 1
end
return #replies`

const COMMANDS_PER_RUN = 300

/** Returns the encoded commands of a random client, and the state hash after them. */
function randomLog(random: Random): { readonly log: Uint8Array[]; readonly hash: string } {
  const store = new MeteredStore()
  const log: Uint8Array[] = []
  store.onCommand = (command) => log.push(command)
  const client = new LocalClient(store)
  const mix = randomMix(random)
  client.ask(['eval', SCRIPT, '0'])
  // These collections span several pages.
  const many = Array.from({ length: 300 }, (_, at) => String(at).padEnd(at % 50, '0'))
  for (const fill of ['rpush l', 'sadd s', 'zadd z', 'hset h']) client.ask([...fill.split(' '), ...many])
  for (let left = COMMANDS_PER_RUN; left > 0; left--) {
    const calls = Array.from({ length: random.chance(0.1) ? 4 : 1 }, () => randomCommand(random, mix))
    const counted = calls.flatMap((call) => [String(call.length), ...call])
    client.ask(calls.length === 1 ? (calls[0] as string[]) : ['eval', SCRIPT, '0', ...counted])
  }
  return { log, hash: store.stateHash() }
}

function randomLimit(random: Random): Partial<Allowance> {
  const resource = random.pick(RESOURCES)
  return { [resource]: random.below(2 ** random.below({ work: 19, memory: 14, reply: 7, growth: 9 }[resource])) }
}

test('a command completes or leaves no trace, and is charged the same whether its result is kept or dropped', () => {
  const runs = rounds(reduced(24, 8))
  let rolledBack = 0
  for (let run = 0; run < runs; run++) {
    const seed = freshSeed()
    const random = new Random(seed)
    const { log, hash } = randomLog(random)
    const [kept, dropped] = [new KeyValueStore(), new KeyValueStore()]
    let changes = 0
    kept.watches.changed = () => void changes++
    kept.onKeyEvent(() => void changes++)
    const state = () => [kept.stateHash(), kept.liveBytes, kept.size, kept.expiries.nextMs, changes]
    for (const [at, command] of log.entries()) {
      const where = `seed ${seed}, command ${at}`
      // Charges must not depend on the layout either.
      if (random.chance(0.02)) dropped.restore([...dropped.snapshot()].map((chunk) => chunk.slice()))
      // The first command caches the script, which it would skip if it had no room.
      for (const limit of at === 0 ? [{}] : [randomLimit(random), randomLimit(random), {}]) {
        const before = state()
        const one = applyMetered(kept, command, limit)
        const other = applyMetered(dropped, command, limit, NOT_WANTED)
        assert.equal([other.work, other.excess, dropped.liveBytes], [one.work, one.excess, kept.liveBytes], where)
        if (one.excess === null) break
        rolledBack++
        assert.equal([one.result.length, ...state()], [0, ...before], where)
      }
    }
    assert.equal([kept.stateHash(), dropped.stateHash()], [hash, hash], `seed ${seed}`)
  }
  assert.ok(rolledBack > (runs * COMMANDS_PER_RUN) / 4, `only ${rolledBack} commands were rolled back`)
  volume('commands with small allowances', runs * COMMANDS_PER_RUN)
})

test.run()
