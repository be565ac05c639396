import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ResultBuffer } from '../../../../../src/consensus/execution/result-buffer.ts'
import { onlyResult } from '../../../../../src/consensus/execution/results.ts'
import { ChangeType, encodeWatch, readChanges } from '../../../../../src/consensus/execution/watch.ts'
import { realClock } from '../../../../../src/consensus/node/base/clock.ts'
import type { GroupResponse } from '../../../../../src/consensus/node/base/requests.ts'
import { Watches } from '../../../../../src/consensus/node/clients/watches/watches.ts'
import { EpaxosError, ErrorCode } from '../../../../../src/core/base/errors.ts'
import { ExecutedSet } from '../../../../../src/core/protocol/executed.ts'
import { deleteCommand, putCommand } from '../../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../../src/store/key-value/machine.ts'
import { text, utf8 } from '../../../../store/support.ts'
import { testBudget } from '../../../../support/clusters/test-budget.ts'
import { freshSeed, Random } from '../../../../support/random.ts'
import { throws } from '../../../../support/throws.ts'
import { volume } from '../../../../support/volumes.ts'

const test = suite('watches')

const FIRST_EPOCH = 2
const rowsIn = (epoch: number) => 3 + (epoch % 2)
const KEYS = 6

/** The nth change of a key, in the order that all replicas share. */
interface Step {
  readonly key: string
  /** Null for a delete. */
  readonly value: string | null
}

interface Instance {
  readonly epoch: number
  readonly row: number
  readonly slot: number
  readonly steps: readonly Step[]
}

/** Instances in one order; a replica may swap those that share no key. */
class History {
  readonly instances: Instance[] = []
  readonly byKey = new Map<string, Step[]>()
  epoch = FIRST_EPOCH
  #slots = new Array<number>(rowsIn(FIRST_EPOCH)).fill(0)

  closeEpoch(): void {
    this.#slots = new Array<number>(rowsIn(++this.epoch)).fill(0)
  }

  add(random: Random): void {
    const row = random.below(this.#slots.length)
    const slot = (this.#slots[row] as number) + 1
    this.#slots[row] = slot
    const steps = Array.from({ length: random.below(4) }, () => this.#step(random))
    this.instances.push({ epoch: this.epoch, row, slot, steps })
  }

  #step(random: Random): Step {
    const key = `${random.chance(0.8) ? 'in' : 'out'}:${random.below(KEYS)}`
    const all = this.byKey.get(key) ?? []
    this.byKey.set(key, all)
    const isThere = all.length > 0 && all.at(-1)?.value !== null
    const step = { key, value: isThere && random.chance(0.3) ? null : String(all.length) }
    all.push(step)
    return step
  }
}

/** A replica that executes a history in an order of its own. */
class Peer {
  store = new KeyValueMachine()
  epoch = FIRST_EPOCH
  executed = new ExecutedSet(rowsIn(FIRST_EPOCH))
  watches: Watches
  readonly #newWatches: () => Watches
  readonly #history: History
  /** Positions in the history that have executed. */
  readonly done = new Set<number>()
  #unfinished: { at: number; steps: number } | null = null

  constructor(history: History, random: Random, logBytes: number) {
    this.#history = history
    const peer = this
    this.#newWatches = () =>
      new Watches({
        core: { executed: this.executed },
        freshness: { ageMs: null, freshMs: null, want() {}, hurry() {} },
        executor: {
          get unfinished() {
            return peer.#unfinished === null ? null : { row: 0, slot: 1 }
          },
        },
        options: {
          machine: this.store,
          clock: realClock,
          memoryBudget: testBudget(),
          random: () => random.below(2 ** 30) / 2 ** 30,
          logBytes,
        },
        epoch: this.epoch,
        clusterId: 'ab'.repeat(16),
        arm: () => {},
      })
    this.watches = this.#newWatches()
  }

  #closeEpoch(): void {
    const previous = this.watches
    const requests = previous.handOver()
    previous.abandon(ErrorCode.closed, 'the epoch has ended')
    this.executed = new ExecutedSet(rowsIn(++this.epoch))
    this.watches = this.#newWatches()
    this.watches.continueFrom(previous)
    this.watches.takeOver(requests)
  }

  /** One command, or one instance without any. */
  step(random: Random): void {
    const { instances } = this.#history
    if ((instances[this.done.size]?.epoch ?? 0) > this.epoch) return this.#closeEpoch()
    this.#unfinished ??= this.#choose(random)
    if (this.#unfinished === null) return
    const { at } = this.#unfinished
    const { row, slot, steps } = instances[at] as Instance
    const step = steps[this.#unfinished.steps++]
    if (step !== undefined) apply(this.store, step)
    if (this.#unfinished.steps < steps.length) return
    this.#unfinished = null
    this.done.add(at)
    this.executed.add(row, slot)
    this.watches.executed(row, slot)
  }

  /** Takes over the state of a peer that has executed all that this one has. */
  install(sender: Peer): void {
    const isBetween = this.#unfinished === null && sender.#unfinished === null && sender.epoch === this.epoch
    if (!isBetween || ![...this.done].every((at) => sender.done.has(at))) return
    this.store.restore(sender.store.snapshot())
    for (const at of sender.done) this.done.add(at)
    const { vector } = sender.executed
    this.executed.restore(
      vector,
      vector.map((_, row) => sender.executed.beyond(row)),
    )
    this.watches.restart()
  }

  /** Chooses one of the next instances that shares no key with an earlier unexecuted one. */
  #choose(random: Random): { at: number; steps: number } | null {
    const busy = new Set<string>()
    const free: number[] = []
    const { instances } = this.#history
    for (let at = 0; at < instances.length && busy.size < KEYS && free.length < 8; at++) {
      if (this.done.has(at)) continue
      const { epoch, steps } = instances[at] as Instance
      if (epoch > this.epoch) break
      if (steps.every(({ key }) => !busy.has(key))) free.push(at)
      for (const { key } of steps) busy.add(key)
    }
    const at = free[random.below(free.length)]
    return at === undefined ? null : { at, steps: 0 }
  }
}

function apply(store: KeyValueMachine, { key, value }: Step): void {
  const command = value === null ? deleteCommand(key) : putCommand(key, value)
  const result = new ResultBuffer()
  result.begin()
  store.apply(command, 0, command.length, result)
}

/** A watcher that checks what it receives against the history. */
class Client {
  token: string
  readonly map = new Map<string, string>()
  compactions = 0
  isReading: boolean
  readonly #history: History
  /** How many changes of each key it has seen. */
  readonly #seen = new Map<string, number>()
  /** Keys whose next change need not be the next of the history. */
  #jumps: Set<string>
  readonly #where: string

  constructor(history: History, token: string, where: string) {
    this.#history = history
    this.token = token
    this.isReading = token !== ''
    this.#where = where
    this.#jumps = new Set(allKeys())
  }

  take(response: GroupResponse): void {
    if (response.outcome === 'refused' && /later membership epoch/.test(response.message)) return
    if (response.outcome !== 'done') throw new Error(response.message)
    const { token, changes } = readChanges(onlyResult(response.results))
    for (const { type, key, value } of changes) {
      if (type === ChangeType.compacted) {
        this.compactions++
        this.isReading = true
        this.map.clear()
        this.#jumps = new Set(allKeys())
      } else if (type === ChangeType.current) this.isReading = false
      else this.#change(text(key), type === ChangeType.delete ? null : text(value))
    }
    this.token = token
  }

  #change(key: string, value: string | null): void {
    const where = `${this.#where}, ${key} = ${value}`
    const steps = this.#history.byKey.get(key) ?? []
    const seen = this.#seen.get(key) ?? 0
    // While all keys are read, the last change may come again.
    const from = this.isReading ? Math.max(seen - 1, 0) : seen
    const at = steps.findIndex((step, i) => i >= from && step.value === value)
    assert.ok(at >= 0, `${where}: after ${seen} changes`)
    if (!this.isReading && !this.#jumps.has(key)) assert.is(at, seen, `${where}: a change is missing`)
    this.#seen.set(key, at + 1)
    // One delete is like another.
    if (!this.isReading && value !== null) this.#jumps.delete(key)
    if (value === null) this.map.delete(key)
    else this.map.set(key, value)
  }
}

const allKeys = () => Array.from({ length: KEYS }, (_, i) => `in:${i}`)

test('a client that moves among replicas and epochs misses nothing, and no key goes back', () => {
  const seed = freshSeed()
  const random = new Random(seed)
  let [moves, compactions, responses] = [0, 0, 0]
  for (let round = 0; round < 300; round++) {
    const where = `seed ${seed}, round ${round}`
    const history = new History()
    for (let i = 0; i < 100; i++) {
      history.add(random)
      if (round % 2 === 1 && random.chance(0.05)) history.closeEpoch()
    }
    const logBytes = random.chance(0.5) ? 1 << 20 : 200 * (1 + random.below(40))
    const peers = Array.from({ length: 3 }, () => new Peer(history, random, logBytes))
    const pick = () => peers[random.below(3)] as Peer
    for (let i = 0; i < 30; i++) pick().step(random)
    const client = new Client(history, random.chance(0.5) ? 'present' : '', where)
    let peer = pick()
    let waits = false
    // A response that arrives after the client has gone is lost.
    let question = 0
    const ask = () => {
      const asked = ++question
      waits = true
      peer.watches.submit(encodeWatch(utf8('in:'), client.token), (response) => {
        if (asked !== question) return
        responses++
        waits = false
        client.take(response)
      })
    }
    const isDone = () => peers.every(({ done }) => done.size === history.instances.length)
    while (!isDone()) {
      for (let i = random.below(12); i > 0; i--) pick().step(random)
      if (random.chance(0.02)) pick().install(pick())
      if (random.chance(0.1)) {
        peer = pick()
        moves++
        ask()
      } else if (!waits) ask()
      for (const each of peers) if (random.chance(0.7)) each.watches.turned(realClock.now())
    }
    for (let i = 0; i < 10; i++) {
      if (!waits) ask()
      peer.watches.turned(realClock.now())
    }
    const last = [...history.byKey].filter(([key, steps]) => key.startsWith('in') && steps.at(-1)?.value !== null)
    if (client.compactions > 0 || client.map.size === last.length) {
      assert.equal([...client.map].sort(), last.map(([key, steps]) => [key, steps.at(-1)?.value]).sort(), where)
    }
    assert.not(client.isReading, where)
    compactions += client.compactions
  }
  volume('responses to a client that watches', responses)
  volume('moves of a client that watches', moves)
  volume('logs of changes that were too short', compactions)
  assert.ok(compactions > 10 && moves > 1000)
})

test('the changes of all epochs share the limit of the log', () => {
  const compactionsWithin = (logBytes: number) => {
    const [random, history] = [new Random(1), new History()]
    for (let i = 1; i <= 100; i++) {
      history.add(random)
      if (i % 10 === 0) history.closeEpoch()
    }
    const peer = new Peer(history, random, logBytes)
    const client = new Client(history, '', `${logBytes} bytes`)
    const ask = () => {
      peer.watches.submit(encodeWatch(utf8('in:'), client.token), (response) => client.take(response))
      peer.watches.turned(realClock.now())
    }
    ask()
    while (peer.done.size < history.instances.length) peer.step(random)
    ask()
    assert.match(client.token, /^abababab-11-/)
    return client.compactions
  }
  assert.equal([30_000, 15_000].map(compactionsWithin), [0, 1])
})

test('the log of a process that was paused has no gap: a watch continues in it', () => {
  const random = new Random(1)
  const history = new History()
  for (let i = 0; i < 20; i++) history.add(random)
  const peer = new Peer(history, random, 1 << 20)
  const client = new Client(history, '', 'stopped')
  const ask = () => {
    const responses: GroupResponse[] = []
    peer.watches.submit(encodeWatch(utf8('in:'), client.token), (response) => responses.push(response))
    return responses
  }
  const [first] = [ask(), peer.watches.turned(realClock.now())]
  client.take(first[0] as GroupResponse)
  const waiting = ask()
  peer.watches.abandon(ErrorCode.timeout, 'the process of the replica was paused during the request')
  assert.is(waiting[0]?.outcome, 'refused')
  while (peer.done.size < history.instances.length) peer.step(random)
  const [next] = [ask(), peer.watches.turned(realClock.now())]
  client.take(next[0] as GroupResponse)
  assert.is(client.compactions, 0)
  assert.ok(client.map.size > 0)
})

test('a token of a later epoch, or a malformed one, is refused; a token of another cluster restarts the watch', () => {
  const random = new Random(1)
  const peer = new Peer(new History(), random, 1 << 20)
  let token = ''
  let types: ChangeType[] = []
  const ask = (asked: string) => {
    let responded: GroupResponse | null = null
    peer.watches.submit(encodeWatch(utf8(''), asked), (response) => {
      responded = response
      if (response.outcome !== 'done') return
      const read = readChanges(onlyResult(response.results))
      token = read.token
      types = read.changes.map(({ type }) => type)
    })
    peer.watches.turned(realClock.now())
    const { outcome, code, message } = responded as unknown as Exclude<GroupResponse, { outcome: 'done' }>
    if (outcome === 'refused') throw new EpaxosError(code, message)
  }
  ask('')
  assert.match(token, /^abababab-2-0\.0\.0--[0-9a-f]{8}-0-$/)
  throws(() => ask(token.replace('-2-', '-3-')), ['not_ready', /later membership epoch/])
  for (const wrong of [
    'x',
    `${token}x`,
    token.replace('0.0.0', '0.0'),
    token.replace('--', '-7:1+1-'),
    token + '0'.repeat(9000),
  ]) {
    throws(() => ask(wrong), 'malformed', wrong)
  }
  for (const other of [token.replace('-2-', '-1-'), token.replace(/^ab/, 'cd')]) {
    types = []
    ask(other)
    assert.equal(types, [ChangeType.compacted, ChangeType.current])
  }
})

test.run()
