import * as assert from 'uvu/assert'
import type { IncrementalSnapshot } from '../../../src/consensus/execution/machine.ts'
import { MessageType } from '../../../src/core/protocol/messages.ts'
import type { ReplicaRun } from '../simulator/cluster/replica-run.ts'
import type { World } from '../simulator/cluster/world.ts'
import { add, ask, bootstrapped, holds, type Replica, reached, settled } from './steps.ts'

/** At this pace the state of {@link fill} takes a minute. */
const SLOW = 1
const STATE_BYTES = 60_000

/** The remaining members must resume within this time after a crash that requires a state transfer. */
const SOON_MS = 3000

/** Scenarios in which a state takes long to write while a peer waits for it. */
export const LARGE_STATES: { readonly [what: string]: () => Promise<void> } = {
  'a state that a member needs is written at full speed': () => neededState(false),
  'a state that a member needs is written at full speed, also in one piece': () => neededState(true),
  'a peer that is killed when it is asked for the state is left at once': () =>
    silentSender((sender) => sender.crash(), 400),
  'a peer that is stopped when it is asked for the state is left soon': () =>
    silentSender((sender) => sender.run?.process.pause(), 1000),
}

async function fill(world: World, replica: Replica): Promise<void> {
  const piece = 'x'.repeat(2000)
  for (let bytes = 0; bytes < STATE_BYTES; bytes += piece.length) await settled(world, ask(replica, `a k ${piece}`))
}

/** Makes the machine produce its snapshot in many chunks, while commands continue. */
function divide({ run }: Replica): void {
  const { machine } = run as ReplicaRun
  const { incremental } = machine
  const capture = (): IncrementalSnapshot => {
    const bytes = Buffer.concat([...machine.snapshot()])
    function* chunks() {
      for (let at = 0; at < bytes.length; at += 500) yield bytes.subarray(at, at + 500)
    }
    return { chunks: chunks(), waitingBytes: 0, release: () => {} }
  }
  const beginRestore = (chunks: Iterable<Uint8Array>) =>
    incremental?.beginRestore(chunks) ?? { steps: [], finish: () => machine.restore(chunks) }
  Object.assign(machine, { incremental: { capture, beginRestore } })
}

/**
 * Replica 3 is removed while 2 is down. The others start the next epoch without writing the state. Then 1 crashes and 2
 * returns: only 0 can send it the state, and without 2 there is no quorum.
 */
async function neededState(inOnePiece: boolean): Promise<void> {
  const world = await bootstrapped(4, { bytesPerMs: SLOW })
  const [zero, one, two, three] = world.replicas as [Replica, Replica, Replica, Replica]
  if (!inOnePiece) for (const replica of world.replicas) divide(replica)
  await fill(world, zero)
  two.crash()
  assert.is(await settled(world, zero.change({ kind: 'remove', id: 3 })), null)
  await reached(world, () => three.ended === 'removed' && zero.ready, 'the removed one ends')
  await world.run(500)
  one.crash()
  two.start()
  const sinceMs = world.time.now
  const reasons = new Set<string>()
  const goOn = () => {
    reasons.add(String(two.runner?.notReady?.text))
    return zero.ready && two.ready
  }
  await reached(world, goOn, 'both go on')
  const ms = world.time.now - sinceMs
  assert.ok(ms < SOON_MS, `no client gets a response for ${ms} ms`)
  assert.match([...reasons].join('\n'), /in epoch 1; waiting for replica 0 to write a checkpoint \(\d+ %\)/)
  assert.is((await settled(world, ask(two, 'r k'))).length > STATE_BYTES, true)
}

/** A member that has missed a change requests the state from a peer, which fails at that moment. */
async function silentSender(strike: (sender: Replica) => void, maxMs: number): Promise<void> {
  let sender: Replica | null = null
  const fate = (from: number, to: number, frame: Uint8Array) => {
    if (sender !== null || from !== 2 || !holds(frame, MessageType.checkpointAsk)) return [1]
    sender = world.replicas.find(({ memberId }) => memberId === to) as Replica
    strike(sender)
    return []
  }
  const world: World = await bootstrapped(3, { network: { fate } })
  const [zero, , two] = world.replicas as [Replica, Replica, Replica]
  await fill(world, zero)
  two.crash()
  await add(world, zero)
  await reached(world, () => world.running.every(({ ready }) => ready), 'the others go on')
  await world.run(5000)
  two.start()
  await reached(world, () => sender !== null, 'it asks')
  const sinceMs = world.time.now
  const remain = () => world.running.filter((replica) => replica !== sender)
  await reached(world, () => remain().every(({ ready }) => ready), 'the others go on')
  const ms = world.time.now - sinceMs
  assert.ok(ms < maxMs, `no client gets a response for ${ms} ms`)
}
