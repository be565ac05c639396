import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { ANY_REQUESTER, type Requester } from '../../../../src/consensus/node/base/requests.ts'
import type { EpochRunner } from '../../../../src/consensus/node/epochs/epoch-runner.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import type { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'
import { type PausableCluster, withPausableCluster } from '../pausable-cluster.ts'

const test = suite('a paused process')

/** Long enough for PreAccept to be sent, and too short for a response to arrive. */
const MID_FLIGHT_MS = 7

const REQUEST_TIMEOUT_MS = 2000
const APPLICATION: Requester = { ...ANY_REQUESTER, origin: 'application' }

/** Replica 0, with the outcomes of its writes in the order of their responses. */
class Victim {
  readonly outcomes: string[] = []
  outages = 0
  readonly runner: EpochRunner
  readonly process: SimulatedProcess
  readonly #cluster: PausableCluster

  constructor(cluster: PausableCluster) {
    this.#cluster = cluster
    this.runner = cluster.members[0] as EpochRunner
    this.process = cluster.processes[0] as SimulatedProcess
    this.runner.shared.listeners.outage.add(() => this.outages++)
  }

  put(requester = ANY_REQUESTER): void {
    const group = encodeGroup([putCommand('k', 'v')])
    this.runner.requests.submit(group, ({ outcome }) => this.outcomes.push(outcome), requester)
  }

  /** Returns when the write is in flight. */
  async beginPut(requester = ANY_REQUESTER): Promise<void> {
    const { length } = this.outcomes
    this.put(requester)
    await this.#cluster.wait(MID_FLIGHT_MS)
    assert.is(this.outcomes.length, length, 'the write is in flight')
  }

  async pause(ms: number): Promise<void> {
    this.process.pause()
    await this.#cluster.wait(ms)
    this.process.resume()
  }

  /** Asserts the outcomes and the number of outages, once the replica has had the time to recover. */
  async assertEnd(outcomes: readonly string[], outages: number): Promise<void> {
    await this.#cluster.wait(1000)
    assert.equal([this.outcomes, this.outages, this.runner.notReady], [outcomes, outages, null])
  }
}

function withVictim(body: (victim: Victim, cluster: PausableCluster) => Promise<void>): Promise<void> {
  const machineOf = () => new KeyValueMachine()
  return withPausableCluster(machineOf, REQUEST_TIMEOUT_MS, (cluster) => body(new Victim(cluster), cluster))
}

for (const [ms, outcomes, outages] of [
  [300, ['done', 'done'], 0],
  [2400, ['done', 'done'], 0],
  [2600, ['refused', 'unknown'], 1],
] as const) {
  for (const how of ['pause', 'sleep'] as const) {
    test(`${outages === 0 ? 'continues' : 'gives up its clients'} after a ${how} of ${ms} ms`, () =>
      withVictim(async (victim, { wait }) => {
        await victim.beginPut()
        victim.process[how]()
        await wait(ms)
        // The request arrives before the first turn after the pause.
        victim.process.resume(() => victim.put())
        await victim.assertEnd(outcomes, outages)
      }))
  }
}

test('acknowledges nothing until a quorum has responded after the pause: a copy may run in its place', () =>
  withVictim(async (victim, { wait, network }) => {
    await victim.beginPut()
    victim.process.pause()
    await wait(1500)
    // The votes are waiting in the sockets, but the peers no longer listen to this process.
    for (const peer of [1, 2]) network.cut(0, peer, 'silent')
    victim.process.resume()
    await wait(500)
    assert.equal([victim.runner.member.core.committed[0], victim.outcomes], [victim.runner.member.core.slot, []])
    network.healAll()
    await victim.assertEnd(['done'], 0)
  }))

test('fails no request in two pauses of 1.7 s', () =>
  withVictim(async (victim, { wait }) => {
    for (let round = 0; round < 2; round++) {
      await victim.beginPut()
      await victim.pause(1700)
      victim.put()
      await wait(100)
    }
    await victim.assertEnd(['done', 'done', 'done', 'done'], 0)
  }))

for (const ms of [600, 1100, 1700]) {
  test(`does not take a pause of ${ms} ms for overload, although writes are queued`, () =>
    withVictim(async (victim, { wait }) => {
      const { queue } = victim.runner.member.proposals.proposer
      let count = 0
      for (; queue.isEmpty; count++) {
        victim.put()
        await wait(0.5)
      }
      victim.process.pause()
      await wait(ms)
      victim.process.resume(() => victim.put())
      await victim.assertEnd(Array(count + 1).fill('done'), 0)
    }))
}

test('takes two pauses of 1.7 s for one outage if it does not poll for I/O between them', () =>
  withVictim(async (victim, { wait }) => {
    await victim.beginPut()
    victim.process.pause()
    await wait(1700)
    // The second pause begins before the response to the probe has arrived.
    victim.process.resume()
    assert.is(victim.outages, 0)
    await victim.pause(1700)
    await victim.assertEnd(['unknown'], 1)
  }))

test('is imitated by a forward step of the wall clock, which costs one outage and fails no embedded call', () =>
  withVictim(async (victim) => {
    await victim.beginPut(APPLICATION)
    victim.process.wallOffMs += 3_600_000
    await victim.assertEnd(['done'], 1)
    victim.put(APPLICATION)
    await victim.assertEnd(['done', 'done'], 1)
  }))

test('is not imitated by a backward step of the wall clock', () =>
  withVictim(async (victim) => {
    await victim.beginPut()
    victim.process.wallOffMs -= 3_600_000
    await victim.assertEnd(['done'], 0)
  }))

test.run()
