import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { ResultReader } from '../../../src/consensus/execution/results.ts'
import { GUEST_EPOCH } from '../../../src/consensus/node/epochs/other-epoch-links.ts'
import { decodeFrame } from '../../../src/core/codec/core.ts'
import { epochOf, type Unsealed, unsealed } from '../../../src/core/codec/frame.ts'
import { initialMembership } from '../../../src/core/protocol/membership.ts'
import type { MemoryNetworkOptions } from '../../../src/testing/memory/memory-links.ts'
import { referenceEngine } from '../../support/clusters/engine-makers.ts'
import { judge } from '../simulator/checks/judge.ts'
import { type QuietOverrides, quietOptions } from '../simulator/cluster/quiet.ts'
import type { SimulatedReplica } from '../simulator/cluster/simulated-replica.ts'
import { World } from '../simulator/cluster/world.ts'
import { laterForeignDirectory, startForeignReplica } from '../simulator/faults/foreign-directory.ts'
import { SimulatedClient } from '../simulator/workloads/client.ts'

export type Replica = SimulatedReplica

const encoder = new TextEncoder()
const decoder = new TextDecoder()

let writes = 0

/** Resolves with the result, or with the code of the error. */
export function ask(replica: Replica, text: string): Promise<string> {
  // A write that has no session is told apart by a read that occurs once.
  const texts = text.startsWith('r ') ? [text] : [`r ~${++writes}`, text]
  return askGroup(replica, encodeGroup(texts.map((one) => encoder.encode(one))))
}

/** Submits a group, and resolves with the result of its last command or the code of the error. */
export function askGroup({ runner }: Replica, group: Uint8Array): Promise<string> {
  return new Promise((resolve) => {
    if (runner === null) return resolve('down')
    runner.requests.route(group, 'linearizable', (response) => {
      if (response.outcome !== 'done') return resolve(`${response.outcome} ${response.code}`)
      const reader = new ResultReader(response.results)
      let last = ''
      while (reader.next()) last = decoder.decode(reader.result)
      resolve(last)
    })
  })
}

export async function settled<T>(world: World, promise: Promise<T>): Promise<T> {
  let value: { readonly is: T } | null = null
  promise.then((is) => {
    value = { is }
  })
  await world.until(() => value !== null)
  assert.is(world.failure, null)
  assert.ok(value !== null, 'a response arrives')
  return (value as { readonly is: T }).is
}

export interface Scene extends QuietOverrides {
  readonly network?: Partial<MemoryNetworkOptions>
}

/** Returns replicas that have bootstrapped a cluster of lists, on a quiet network. */
export async function bootstrapped(initialMembers: number, { network = {}, ...quiet }: Scene = {}): Promise<World> {
  const { delayMs } = network
  const fate = delayMs === undefined ? {} : { fate: (from: number, to: number) => [delayMs(from, to)] }
  const world = new World(quietOptions(initialMembers, quiet), referenceEngine, {}, { ...fate, ...network })
  for (const replica of world.replicas) replica.start()
  await reached(world, () => world.isAtRest(), 'bootstrapped')
  return world
}

export async function reached(world: World, condition: () => boolean, what: string): Promise<void> {
  const isReached = await world.until(condition)
  assert.is(world.failure, null, String(world.failure?.stack))
  assert.ok(isReached, what)
}

/** Starts a learner, at a new address or at the given one. */
export async function startLearner(world: World, address?: string): Promise<Replica> {
  const replica = world.join(address === undefined ? {} : { address })
  await world.run(50)
  return replica
}

/** Restarts a replica with its original command line and an empty disk. */
export function emptied(world: World, { address }: Replica, line: number): Replica {
  return world.join({ address, line })
}

/** Starts clients that append and read; the returned function stops them and checks their responses. */
export function load(world: World): () => Promise<void> {
  const clients = Array.from({ length: 4 }, (_, id) => new SimulatedClient(world, id))
  for (const client of clients) client.start()
  return async () => {
    for (const client of clients) client.stop()
    await reached(world, () => clients.every(({ waiting }) => waiting === 0), 'the clients come to rest')
    assert.ok(world.record.responses > 20, 'there was load')
    await reached(world, () => world.running.some(({ ready }) => ready), 'an epoch has begun')
    const ready = world.running.filter((replica) => replica.ready)
    await reached(world, () => new Set(ready.map(({ runner }) => runner?.stateHash)).size === 1, 'one state')
    const { record, workload } = world
    judge(workload, record.executedOperations(), [...record.reads, ...record.weakReads])
  }
}

/** The lists that {@link load} writes, as a replica has them. */
export function listsOf(replica: Replica, keys = LOADED): Map<string, string> {
  const list = (key: string) => decoder.decode(replica.runner?.requests.readStale(encoder.encode(`r ${key}`)))
  return new Map(keys.map((key) => [key, list(key)]))
}

export const LOADED: readonly string[] = ['a0-0', 'b0-0', 'c0-0']

export async function add(world: World, asked: Replica): Promise<Replica> {
  const replica = await startLearner(world)
  await reached(world, () => asked.ready, 'the one that is asked takes part')
  assert.is(await settled(world, asked.change({ kind: 'add', address: replica.address })), null)
  await reached(world, () => replica.ready && asked.ready, 'it takes part')
  return replica
}

/** Starts a member of another cluster, in a later epoch, whose members are at the addresses of these ones. */
export async function foreigner(world: World): Promise<string> {
  const address = 'foreign:7100'
  startForeignReplica(world, { id: 100, number: 1, directory: await laterForeignDirectory(world, 1, address), address })
  return address
}

export function idsOf({ runner }: Replica): number[] {
  return (runner?.members?.members ?? []).map(({ id }) => id)
}

/** Whether a frame between epochs has a message of this type. */
export function holds(frame: Uint8Array, type: number): boolean {
  if (epochOf(frame) !== GUEST_EPOCH) return false
  let found = false
  decodeFrame((unsealed(frame) as Unsealed).content, initialMembership(['a:1']), (message) => {
    found ||= message.type === type
  })
  return found
}
