import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { sequenceCommand } from '../../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import { applyMetered } from '../../../support/machines/metered.ts'
import { Random } from '../../../support/random.ts'
import { strayTrees } from '../../../support/store/stray-trees.ts'
import { LocalClient } from '../local-client.ts'

/** Sets with many pages are combined another way than those whose members are looked up. */
const test = suite('large sets')

/** Members of a reply, sorted. */
function membersOf(reply: Buffer): string[] {
  return reply
    .toString()
    .split('\r\n')
    .filter((line) => /^m/.test(line))
    .sort()
}

test('unions, intersections and differences are those of their members', () => {
  const random = new Random(1)
  const client = new LocalClient()
  const sets = [5000, 4000, 3000, 60, 5, 1].map((size, at) => {
    const members = new Set(Array.from({ length: size }, () => `m${random.below(8000)}`))
    client.ask(['sadd', String(at), ...members])
    return members
  })
  for (const names of [
    ['0'],
    ['0', '1'],
    ['1', '0', '2'],
    ['0', '3'],
    ['4', '0'],
    ['0', '0'],
    ['3', '5', '2'],
    ['0', '9'],
  ]) {
    const [first, ...others] = names.map((name) => sets[Number(name)] ?? new Set<string>())
    const all = [...first!]
    const expected = {
      union: [...new Set([first!, ...others].flatMap((set) => [...set]))].sort(),
      inter: all.filter((member) => others.every((set) => set.has(member))).sort(),
      diff: all.filter((member) => !others.some((set) => set.has(member))).sort(),
    }
    for (const [how, members] of Object.entries(expected)) {
      assert.equal(membersOf(client.ask([`s${how}`, ...names])), members, `${how} of ${names}`)
      // Also into one of them.
      client.ask(['copy', names[0]!, 'kept', 'replace'])
      assert.is(String(client.ask([`s${how}store`, 'kept', 'kept', ...names.slice(1)])), `:${members.length}\r\n`)
      assert.equal(membersOf(client.ask(['smembers', 'kept'])), members, `${how} of ${names}, kept`)
      for (const member of members.slice(0, 50)) client.ask(['srem', 'kept', member])
      assert.is(String(client.ask(['scard', 'kept'])), `:${Math.max(0, members.length - 50)}\r\n`)
    }
    const limit = Math.min(7, expected.inter.length)
    assert.is(String(client.ask(['sintercard', String(names.length), ...names, 'limit', '7'])), `:${limit}\r\n`)
  }
})

test('a stored union finds each of its members, of whatever size', () => {
  const client = new LocalClient()
  const members = Array.from({ length: 20_000 }, (_, at) => `m${at}`.padEnd(at % 4000 === 0 ? 40_000 : 0, '.'))
  for (const [at, member] of members.entries()) client.ask(['sadd', String(at % 3), member])
  assert.is(String(client.ask(['sunionstore', 'all', '0', '1', '2', '1'])), `:${members.length}\r\n`)
  for (const member of members) assert.is(String(client.ask(['srem', 'all', member])), ':1\r\n')
  assert.is(String(client.ask(['exists', 'all'])), ':0\r\n')
  assert.is(strayTrees(client.store), 0)
})

test('members of one score may be long, and differ only at their ends, as jobs that are due together do', () => {
  const client = new LocalClient()
  const members = Array.from({ length: 9 }, (_, at) => `${'m'.repeat(1_000_000)}${at}`)
  for (const member of members) client.ask(['zadd', 'z', '7', member])
  const restored = new LocalClient()
  restored.store.restore(client.store.snapshot())
  for (const [at, member] of members.entries()) assert.is(String(restored.ask(['zrank', 'z', member])), `:${at}\r\n`)
  assert.is(strayTrees(client.store), 0)
})

test('a range of ranks leaves a sorted set, whether it is short or long', () => {
  const random = new Random(2)
  const client = new LocalClient()
  const entries = Array.from({ length: 5000 }, (_, at) => ({ member: `m${at}`, score: random.below(1000) }))
  client.ask(['zadd', 'z', ...entries.flatMap(({ member, score }) => [String(score), member])])
  const byRank = (a: (typeof entries)[0], b: (typeof entries)[0]) => a.score - b.score || (a.member < b.member ? -1 : 1)
  let left = entries.sort(byRank)
  for (const [from, count] of [
    [100, 3],
    [0, 1],
    [700, 2500],
    [0, 900],
    [1500, 40],
    [10, 1550],
  ] as const) {
    const taken = left.slice(from, from + count)
    client.ask(['zremrangebyrank', 'z', String(from), String(from + count - 1)])
    left = left.filter((_, at) => at < from || at >= from + count)
    assert.is(String(client.ask(['zcard', 'z'])), `:${left.length}\r\n`)
    const found = String(client.ask(['zrange', 'z', '0', '-1'])).match(/m\d+/g) ?? []
    assert.equal(
      found,
      left.map(({ member }) => member),
    )
    const scores = String(client.ask(['zmscore', 'z', ...left.map(({ member }) => member)])).match(/^\d+(?=\r)/gm)
    assert.equal(
      scores,
      left.map(({ score }) => String(score)),
    )
    assert.is(String(client.ask(['zscore', 'z', taken[0]!.member])), '$-1\r\n')
  }
})

test('a scan of a collection counts as work: a turn ends after it, and a transaction has a limit', () => {
  const client = new LocalClient()
  client.ask(['rpush', 'list', ...Array.from({ length: 1000 }, () => 'x'.repeat(1000))])
  const search = dataCommand('lpos', ['list'], ['absent'])
  const { work } = applyMetered(client.store, search)
  assert.ok(work >= 1_000_000, `${work}`)
  const excessOf = (count: number) =>
    applyMetered(client.store, sequenceCommand(Array(count).fill(search)), { work: 75 * work }).excess?.resource
  assert.equal([excessOf(50), excessOf(100)], [undefined, 'work'])
})

test.run()
