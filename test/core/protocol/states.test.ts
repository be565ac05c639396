import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { EpaxosError } from '../../../src/core/base/errors.ts'
import { decodeCoreSnapshot, encodeCoreSnapshot } from '../../../src/core/codec/core-snapshot.ts'
import { ChangeSums } from '../../../src/core/protocol/change-sums.ts'
import { OWN_CLUSTER_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { Core } from '../../../src/core/protocol/core.ts'
import { CommandKind, MessageType } from '../../../src/core/protocol/messages.ts'
import { DEFAULT_TIMING } from '../../../src/core/protocol/timing.ts'
import { referenceEngine } from '../../support/clusters/engine-makers.ts'
import { members } from '../../support/clusters/members.ts'
import { batch } from '../../support/formats/batches.ts'

const test = suite('states that differ')

/** Replica 0, which has executed nothing and reports the state hash 7. */
function coreOf(replicas: number): { core: Core; receive: (from: number, state: number, afterMs: number) => void } {
  const core = new Core({
    id: 0,
    members: members(replicas),
    engine: referenceEngine.make(replicas),
    timing: DEFAULT_TIMING,
    random: () => 0.5,
    start: 1,
    readBatch: null,
    stateHash: () => 7,
  })
  core.markBootstrapped()
  core.start(0, 1000)
  let nowMs = 1000
  const executed = new Array(replicas).fill(0)
  const said = {
    committed: executed,
    executed,
    floor: executed,
    journal: 1,
    rowFloor: 0,
    wallMs: 0,
    refuses: 0,
    memoryLimit: 0,
    diskLimit: 0,
    forwardingCost: 0,
    fullForwardingMs: 0,
    peerBytes: 0,
    sessionBytes: 0,
    journalMib: 0,
    transfers: [],
  }
  return {
    core,
    receive: (from, state, afterMs) => {
      nowMs += afterMs
      core.tick(nowMs)
      core.receive(from, {
        type: MessageType.heartbeat,
        epoch: 0,
        sentMs: 1,
        echoMs: 0,
        ...said,
        state,
        sums: executed,
      })
    },
  }
}

function codeOf(action: () => void): string {
  try {
    action()
  } catch (error) {
    return (error as EpaxosError).code
  }
  return 'none'
}

test('the replica that differs from the others stops after a second', () => {
  const { receive } = coreOf(3)
  receive(1, 8, 0)
  receive(2, 8, 10)
  receive(1, 8, 900)
  assert.is(
    codeOf(() => receive(2, 8, 200)),
    'contradiction',
  )
})

test('one broken member does not stop the others', () => {
  const { receive } = coreOf(3)
  for (let i = 0; i < 50; i++) {
    receive(1, 8, 100)
    receive(2, 7, 0)
  }
})

test('of two that differ both stop', () => {
  const { receive } = coreOf(2)
  receive(1, 8, 0)
  assert.is(
    codeOf(() => receive(1, 8, 1100)),
    'contradiction',
  )
})

test('a state that is not reported, or that agrees again, stops no replica', () => {
  const { receive } = coreOf(2)
  receive(1, 8, 0)
  receive(1, 7, 600)
  receive(1, 8, 600)
  receive(1, 0, 600)
  receive(1, 7, 300)
  for (const afterMs of [0, 1100]) receive(1, 0, afterMs)
})

test('a peer that has been down since before a difference counts for neither side', () => {
  const { core, receive } = coreOf(3)
  receive(2, 7, 0)
  core.linkDown(2)
  receive(1, 8, 100)
  assert.is(
    codeOf(() => receive(1, 8, 1100)),
    'contradiction',
  )
})

test('a peer that is up, and could not be compared yet, keeps this replica running', () => {
  const { core, receive } = coreOf(3)
  core.linkUp(2)
  for (let i = 0; i < 50; i++) {
    receive(1, 8, 100)
    receive(2, 0, 0)
  }
})

/** Replica 0 of two, which executes the row of its peer three heartbeats late. Each slot changes its state by 1. */
function lagBehind(changeAtPeer: number, heartbeats = 30): Core {
  const { core } = coreOf(2)
  const peerSums = new ChangeSums()
  for (let slot = 1; slot <= heartbeats; slot++) {
    core.tick(1000 + 100 * slot)
    peerSums.add(slot, changeAtPeer, slot)
    core.receive(1, {
      type: MessageType.heartbeat,
      epoch: 0,
      sentMs: 1,
      echoMs: 0,
      committed: [0, slot],
      executed: [0, slot],
      floor: [0, 0],
      journal: 1,
      state: 0,
      sums: [0, ((peerSums.upTo(slot) as number) >>> 0) + 1],
      rowFloor: 0,
      wallMs: 0,
      refuses: 0,
      memoryLimit: 0,
      diskLimit: 0,
      forwardingCost: 0,
      fullForwardingMs: 0,
      peerBytes: 0,
      sessionBytes: 0,
      journalMib: 0,
      transfers: [],
    })
    if (slot <= 3) continue
    const about = { epoch: 0, row: 1, slot: slot - 3, ballot: 0, command: CommandKind.batch }
    core.receive(1, { type: MessageType.commit, ...about, deps: [0, slot - 4], batch: batch('one', 'a') })
    core.markExecuted(1, slot - 3, 1)
  }
  return core
}

test('a replica that always lags compares the sums when it gets there', () => {
  lagBehind(1)
  assert.is(
    codeOf(() => lagBehind(2)),
    'contradiction',
  )
})

test('a replica that has just caught up compares the sums before it is ready, without another heartbeat', () => {
  assert.equal([lagBehind(1, 4).confirmState(), lagBehind(2, 4).confirmState()], [true, false])
})

test('a checkpoint holds the sums, and the changes of slots after a gap', () => {
  const execute = (core: Core, slot: number) => {
    const about = { epoch: 0, row: 1, slot, ballot: 0, command: CommandKind.batch }
    core.receive(1, { type: MessageType.commit, ...about, deps: [0, slot - 1], batch: batch('one', `key ${slot}`) })
    core.markExecuted(1, slot, -slot)
  }
  const { core } = coreOf(2)
  for (const slot of [1, 3]) execute(core, slot)
  const installing = coreOf(2).core
  installing.install(decodeCoreSnapshot(encodeCoreSnapshot(core.snapshot(), OWN_CLUSTER_VERSION), members(2)))
  for (const one of [core, installing]) execute(one, 2)
  assert.is(installing.row(1).sums.upTo(3), core.row(1).sums.upTo(3) ?? 'no sum')
})

test('a Commit with another outcome, or another payload, than what is committed stops the replica', () => {
  const about = { epoch: 0, row: 1, slot: 1, ballot: 0 }
  const commit = { type: MessageType.commit, ...about, command: CommandKind.batch, deps: [0, 0, 0] } as const
  for (const other of [
    { ...commit, batch: batch('other', 'a') },
    { ...commit, deps: [1, 0, 0], batch: batch('one', 'a') },
    { type: MessageType.commit, ...about, ballot: 2, command: CommandKind.noop, deps: [0, 0, 0], batch: null } as const,
  ]) {
    const { core, receive } = coreOf(3)
    receive(1, 0, 0)
    core.receive(1, { ...commit, batch: batch('one', 'a') })
    core.receive(2, { ...commit, batch: batch('one', 'a') })
    core.receive(2, { ...commit, batch: null })
    assert.is(
      codeOf(() => core.receive(2, other)),
      'contradiction',
    )
  }
})

test.run()
