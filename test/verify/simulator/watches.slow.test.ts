import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { onlyResult } from '../../../src/consensus/execution/results.ts'
import { Change, encodeWatch, FROM_NOW, readChanges } from '../../../src/consensus/execution/watch.ts'
import type { GroupResponse } from '../../../src/consensus/node/base/requests.ts'
import { rolloverOf } from '../../../src/consensus/node/epochs/changes.ts'
import { get } from '../../../src/store/encoding/calls.ts'
import { incrementCommand, putCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { utf8 } from '../../store/support.ts'
import { wasmEngine } from '../../support/clusters/engine-makers.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { rounds, volume } from '../../support/volumes.ts'
import { type Replica, reached } from '../epochs/steps.ts'
import { quietOptions } from './cluster/quiet.ts'
import type { ReplicaRun } from './cluster/replica-run.ts'
import { World } from './cluster/world.ts'

const test = suite('watches of large and small values, in the simulator')

/** Each change increments a counter, or appends one byte to the document. So a value tells which change it is. */
const COUNTERS = ['n:a', 'n:b']
const DOCUMENT = 'doc'
const DOCUMENT_BYTES = 200_000
/** This many changes of the document exceed the limit of a batch. */
const BURST = 40

const numberOf = (key: string, value: string) => (key === DOCUMENT ? value.length - DOCUMENT_BYTES : Number(value))

/** Polls any replica, gives up on requests as after a reset, and fails the world if it misses a change. */
class Watcher {
  readonly numbers = new Map<string, number>()
  compactions = 0
  token = FROM_NOW
  #isListing = false
  #polls = 0
  readonly #world: World
  readonly #random: Random
  readonly prefix: string

  constructor(world: World, random: Random, prefix: string) {
    this.#world = world
    this.#random = random
    this.prefix = prefix
    this.#poll()
  }

  #poll(): void {
    const { time, replicas } = this.#world
    const poll = ++this.#polls
    time.after(20 + this.#random.below(300), () => poll === this.#polls && this.#poll())
    const { run } = replicas[this.#random.below(replicas.length)] as Replica
    const respond = (response: GroupResponse) => {
      if (poll !== this.#polls || response.outcome !== 'done') return
      const { token, changes } = readChanges(onlyResult(response.results))
      for (const change of changes) this.#world.judge(() => this.#see(new Change(change)))
      this.token = token
      const taken = ++this.#polls
      time.after(this.#random.below(5), () => taken === this.#polls && this.#poll())
    }
    run?.process.run(() => run.runner.requests.route(encodeWatch(utf8(this.prefix), this.token), 'stale', respond))
  }

  #see({ type, key, value }: Change): void {
    if (type === 'compacted') this.compactions++
    if (type !== 'put') this.#isListing = type === 'compacted'
    else {
      const [last, number] = [this.numbers.get(key) ?? 0, numberOf(key, value as string)]
      const isRight = this.#isListing ? number >= last : number === last + 1
      assert.ok(isRight, `the watch of "${this.prefix}" got change ${number} of ${key} after change ${last}`)
      this.numbers.set(key, number)
    }
  }
}

test('a watch misses nothing without `compacted`, through resets, crashes, cuts, installs and epochs', async () => {
  const seed = freshSeed()
  const random = new Random(seed)
  const quiet = quietOptions(3, { bytesPerMs: 100_000 })
  const checkpoints = { ...quiet.checkpoints, sliceBytes: 100_000 }
  const world = new World({ ...quiet, checkpoints, machine: 'kv', seed }, wasmEngine, {}, {})
  const any = () => world.replicas[random.below(3)] as Replica
  const submit = (commands: Uint8Array[]) => {
    const { run } = any()
    run?.process.run(() => run.runner.requests.submit(encodeGroup(commands), () => {}))
  }
  const write = async (count: number) => {
    for (let i = 0; i < count; i++) {
      const changes = random.chance(0.1) ? BURST : 1
      const append = () => (changes === BURST || random.chance(0.1) ? [dataCommand('append', [DOCUMENT], ['x'])] : [])
      const change = () => [incrementCommand(COUNTERS[random.below(2)] as string), ...append()]
      submit(Array.from({ length: changes }, change).flat())
      await world.run(random.below(20))
    }
  }
  const rest = async () => {
    await world.run(3000)
    await reached(world, () => world.isAtRest(), `seed ${seed}: the replicas come to rest`)
  }
  for (const replica of world.replicas) replica.start()
  await rest()
  submit([putCommand(DOCUMENT, 'x'.repeat(DOCUMENT_BYTES))])
  await rest()
  const watchers = ['n:', 'n:a', DOCUMENT, ''].map((prefix) => new Watcher(world, random, prefix))
  await reached(world, () => watchers.every(({ token }) => token !== FROM_NOW), 'the watches have begun')
  const catchUp = async () => {
    await rest()
    for (const key of [...COUNTERS, DOCUMENT]) {
      const { command, parse } = get(key)
      const last = numberOf(key, parse((any().run as ReplicaRun).runner.requests.readStale(command)) as string)
      const isUpToDate = ({ prefix, numbers }: Watcher) => !key.startsWith(prefix) || numbers.get(key) === last
      await reached(world, () => watchers.every(isUpToDate), `seed ${seed}: all have the last change of ${key}`)
    }
  }

  do await write(50)
  while (watchers[2]?.compactions === 0 && world.failure === null)
  await catchUp()
  const areCompacted = watchers.map(({ compactions }) => compactions > 0)
  assert.equal(areCompacted, [false, false, true, true], `seed ${seed}: only those that need a dropped value`)

  // A replica that misses the end of an epoch installs a checkpoint.
  const faults = [['crash'], ['cut'], ['rollover'], ['crash', 'rollover']]
  for (let round = 0; round < rounds(1) * faults.length; round++) {
    const [victim, fault, epoch] = [any(), faults[round % faults.length] as string[], world.epochs.latest]
    const { process, runner } = (world.replicas[(victim.id + 1) % 3] as Replica).run as ReplicaRun
    await write(10)
    if (fault.includes('crash')) victim.crash()
    if (fault.includes('cut')) for (const { id } of world.replicas) world.network.cut(id, victim.id)
    if (fault.includes('rollover'))
      process.run(() => void runner.member.epochEnd.propose(rolloverOf(runner.node.members, runner.cluster)))
    await write(40)
    await reached(world, () => !fault.includes('rollover') || runner.node.members.epoch > epoch, 'the next epoch')
    world.network.healAll()
    if (!victim.up) victim.start()
    await write(20)
    await catchUp()
    if (fault.length === 2) assert.ok(victim.runner?.metrics.checkpointsInstalled, `seed ${seed}: it has installed one`)
  }
  volume(
    'compactions of watches among faults',
    watchers.reduce((sum, { compactions }) => sum + compactions, 0),
  )
})

test.run()
