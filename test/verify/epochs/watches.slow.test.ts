import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { onlyResult } from '../../../src/consensus/execution/results.ts'
import { ChangeType, encodeWatch, FROM_NOW, readChanges } from '../../../src/consensus/execution/watch.ts'
import type { GroupResponse } from '../../../src/consensus/node/base/requests.ts'
import { rolloverOf } from '../../../src/consensus/node/epochs/changes.ts'
import type { Member } from '../../../src/consensus/node/member/member.ts'
import { get } from '../../../src/store/encoding/calls.ts'
import { incrementCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { text, utf8 } from '../../store/support.ts'
import { wasmEngine } from '../../support/clusters/engine-makers.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { rounds, volume } from '../../support/volumes.ts'
import { quietOptions } from '../simulator/cluster/quiet.ts'
import type { ReplicaRun } from '../simulator/cluster/replica-run.ts'
import { World } from '../simulator/cluster/world.ts'
import { add, type Replica, reached, settled } from './steps.ts'

const test = suite('watches through changes of epoch')

/** Every write increments one of these keys, so a watch must see each of them count from 1. */
const COUNTERS = ['n:a', 'n:b', 'n:c']

const runOf = ({ run }: Replica) => run as ReplicaRun

/** A client that polls the replicas which `next` chooses, after the pause that it chooses. */
class Watcher {
  readonly values = new Map(COUNTERS.map((key) => [key, [] as number[]]))
  compactions = 0
  /** The polls that a replica had accepted, and refused later. */
  abandoned = 0
  token = FROM_NOW
  readonly #world: World
  readonly #next: () => readonly [Replica, pauseMs: number]

  constructor(world: World, next: () => readonly [Replica, pauseMs: number]) {
    this.#world = world
    this.#next = next
    this.#poll(0)
  }

  #poll(minMs: number): void {
    const [replica, pauseMs] = this.#next()
    const { process, runner } = runOf(replica)
    const submit = () => {
      const wasReady = runner.notReady === null
      runner.requests.route(encodeWatch(utf8('n:'), this.token), 'stale', (response) => this.#take(response, wasReady))
    }
    this.#world.time.after(Math.max(pauseMs, minMs), () => process.run(submit))
  }

  #take(response: GroupResponse, wasReady: boolean): void {
    if (response.outcome !== 'done') {
      if (wasReady && !/later membership epoch/.test(response.message)) this.abandoned++
      return this.#poll(20)
    }
    const { token, changes } = readChanges(onlyResult(response.results))
    for (const { type, key, value } of changes) {
      if (type === ChangeType.compacted) this.compactions++
      else this.values.get(text(key))?.push(Number(text(value)))
    }
    this.token = token
    this.#poll(0)
  }
}

/** Counts what happens at the ends of epochs. */
function observeEnds(world: World) {
  const ends = { closingWrites: 0, voidWrites: 0 }
  world.onMember = (_, serving) => {
    const member = serving as Member
    const { watches, executor } = member
    const [executed, handOver] = [watches.executed.bind(watches), member.handOver.bind(member)]
    let closed = 0
    watches.executed = (row, slot) => {
      // The first instance that ends in a closed epoch is the change.
      if (executor.closed && closed++ > 0) ends.closingWrites++
      executed(row, slot)
    }
    member.handOver = () => {
      const carried = handOver()
      ends.voidWrites += carried.proposals.length
      return carried
    }
    // Unlike TCP, a simulated link that closes loses the commits in flight, so that a member needs a checkpoint.
    const checkpointer = member.checkpointer as NonNullable<Member['checkpointer']>
    const end = checkpointer.end.bind(checkpointer)
    checkpointer.end = () => new Promise<void>((resolve) => world.time.after(20, resolve)).then(end)
  }
  return ends
}

test('a watch misses and repeats nothing, whether it waits, is between two polls, or moves', async () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const world = new World({ ...quietOptions(3), machine: 'kv', seed }, wasmEngine, {}, {})
  const ends = observeEnds(world)
  const initial = [...world.replicas]
  const any = () => initial[random.below(initial.length)] as Replica
  for (const replica of initial) replica.start()
  await reached(world, () => world.isAtRest(), 'bootstrapped')
  const watchers = [
    ...initial.map((replica) => new Watcher(world, () => [replica, 0])),
    ...initial.map((replica) => new Watcher(world, () => [replica, random.below(3000)])),
    ...[0, 10, 1000].map((ms) => new Watcher(world, () => [any(), random.below(ms + 1)])),
  ]
  await reached(world, () => watchers.every(({ token }) => token !== FROM_NOW), 'the watches have begun')
  let writes = 0
  const write = () => {
    const { process, runner } = runOf(any())
    const commands = [putCommand(`w${++writes}`, ''), incrementCommand(COUNTERS[random.below(3)] as string, 1)]
    process.run(() => runner.requests.submit(encodeGroup(commands), () => {}))
  }
  // Writes surround the proposal of each change.
  const burst = () => {
    for (let i = 0; i < 20; i++) world.time.after(random.below(6000) / 1000, write)
  }
  const isBack = () => world.members.every(({ ready, epoch }) => ready && epoch === world.epochs.latest)
  let added: Replica | null = null
  for (let change = 0; change < rounds(8) || ends.closingWrites * ends.voidWrites === 0; change++) {
    assert.ok(change < rounds(8) + 100, `seed ${seed}: no change met writes`)
    const [asked, epoch] = [any(), world.epochs.latest]
    const { process, runner } = runOf(asked)
    burst()
    await world.run(2)
    if (random.chance(0.6)) {
      process.run(() => void runner.member.epochEnd.propose(rolloverOf(runner.node.members, runner.cluster)))
    } else if (added === null) added = await add(world, asked)
    else {
      assert.is(await settled(world, asked.change({ kind: 'remove', id: added.memberId }, true)), null)
      added = null
    }
    await reached(world, () => world.epochs.latest > epoch && isBack(), `seed ${seed}: the next epoch`)
  }
  burst()
  await world.run(6500)
  assert.is(world.failure, null)
  for (const key of COUNTERS) {
    const { command, parse } = get(key)
    const length = Number(parse(runOf(any()).runner.requests.readStale(command)))
    const all = Array.from({ length }, (_, i) => i + 1)
    assert.ok(length > 0)
    for (const [i, { values, compactions, abandoned }] of watchers.entries())
      assert.equal([compactions, abandoned, values.get(key)], [0, 0, all], `seed ${seed}, watcher ${i}, ${key}`)
  }
  volume('instances that executed after a change, in its component', ends.closingWrites)
  volume('void writes beside watches', ends.voidWrites)
})

test.run()
