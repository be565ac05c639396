import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { VirtualCluster } from '../../../../../bench/harness/virtual-cluster.ts'
import { encodeGroup } from '../../../../../src/consensus/execution/groups.ts'
import type { GroupEnd } from '../../../../../src/consensus/node/clients/writes/batches/batching.ts'
import { splitBatch } from '../../../../../src/consensus/node/clients/writes/batches/splitting.ts'
import { KeyCounts } from '../../../../../src/core/engine/key-counts.ts'
import { putCommand } from '../../../../../src/store/encoding/commands.ts'
import { quantile } from '../../../../../src/tools/planner/quantile.ts'
import { freshSeed, Random } from '../../../../support/random.ts'

const test = suite('batches by keys')

const LINK_MS = 50
const TURN_MS = 20
const TURNS = 120
/** Until the replicas know how often commands conflict. */
const WARM_UP = 40
const PER_TURN = 50

test('commands that conflict with nothing take one round trip, also beside those that all write one key', async () => {
  const cluster = new VirtualCluster(LINK_MS)
  await cluster.start()
  const { time, replicas } = cluster
  const random = new Random(1)
  const tookMs: number[] = []
  let [put, done] = [0, 0]
  for (let turn = 0; turn < TURNS; turn++) {
    for (const replica of replicas) {
      for (let i = 0; i < PER_TURN; i++) {
        const isHot = random.chance(0.05)
        const sentMs = time.now
        replica.submit(encodeGroup([putCommand(isHot ? 'hot' : `k${put++}`, 'v')]), ({ outcome }) => {
          assert.is(outcome, 'done')
          done++
          if (!isHot && turn >= WARM_UP) tookMs.push(time.now - sentMs)
        })
      }
    }
    await time.run(time.now + TURN_MS)
  }
  await time.run(time.now + 5000)
  assert.is(done, TURNS * PER_TURN * replicas.length)
  const [median, p99] = [quantile(tookMs, 0.5), quantile(tookMs, 0.99)]
  assert.ok(median < 2.2 * LINK_MS && p99 < 5 * LINK_MS, `median ${median} ms, p99 ${p99} ms`)
})

test('each group is in one part, with its keys, and none is in an earlier part than one that it must follow', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  for (let round = 0; round < 2000; round++) {
    const list = (max: number) => Array.from({ length: random.below(max) }, () => random.below(30))
    const groups = Array.from({ length: 1 + random.below(8) }, (_, i) => ({ id: i, writes: list(4), reads: list(3) }))
    const [blocked, steered] = [list(3), list(2)]
    const ends: GroupEnd[] = []
    let last: GroupEnd = { bytes: 0, writes: 0, reads: 0, work: 0, leads: false }
    for (const { writes, reads } of groups) {
      const [bytes, work] = [last.bytes + 1, last.work + 5]
      last = { ...last, bytes, writes: last.writes + 2 * writes.length, reads: last.reads + 2 * reads.length, work }
      ends.push(last)
    }
    const batchOf = (some: typeof groups) => {
      const [writes, reads] = [some.flatMap((group) => group.writes), some.flatMap((group) => group.reads)]
      const footprint = Uint32Array.of(writes.length, ...[...writes, ...reads].flatMap((key) => [key, key + 100]))
      return { footprint, commands: Uint8Array.from(some, ({ id }) => id) }
    }
    const ranks: number[] = []
    for (const { writes, reads } of groups) {
      const accesses = (keys: readonly number[]) => [...writes, ...reads].some((key) => keys.includes(key))
      const inherited = ranks.filter((_, i) => {
        const earlier = groups[i] as (typeof groups)[number]
        return accesses(earlier.writes) || earlier.reads.some((key) => writes.includes(key))
      })
      ranks.push(Math.max(accesses(steered) ? 2 : accesses(blocked) ? 1 : 0, ...inherited))
    }
    const expected = ['free', 'blocked', 'steered'].flatMap((route, rank) => {
      const some = groups.filter(({ id }) => ranks[id] === rank)
      const part = { batch: batchOf(some), groups: some.map(({ id }) => id), route, work: 5 * some.length }
      return some.length === 0 ? [] : [part]
    })
    const keys = { blocked: [new KeyCounts(blocked)], steered: [new KeyCounts(steered)] }
    assert.equal(splitBatch({ batch: batchOf(groups), ends }, keys), expected, `seed ${seed}, round ${round}`)
  }
})

test('a group that leads the next one waits with it', () => {
  // The first writes key 1, the second keys 1 and 2, and key 2 is blocked; the third writes key 3.
  const footprint = Uint32Array.of(4, ...[1, 1, 2, 3].flatMap((key) => [key, key + 100]))
  const end = (count: number, words: number, leads: boolean) => ({
    bytes: count,
    writes: words,
    reads: 0,
    work: count,
    leads,
  })
  const ends = (leads: boolean): GroupEnd[] => [end(1, 2, leads), end(2, 6, false), end(3, 8, false)]
  const commands = Uint8Array.of(0, 1, 2)
  const keys = { blocked: [new KeyCounts([2])], steered: [] }
  const groupsOf = (leads: boolean) =>
    splitBatch({ batch: { footprint, commands }, ends: ends(leads) }, keys).map(({ groups }) => groups)
  assert.equal(groupsOf(false), [[0, 2], [1]])
  assert.equal(groupsOf(true), [[2], [0, 1]])
})

test.run()
