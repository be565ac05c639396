import type { Engine } from '../../../../src/core/engine/engine.ts'
import { MessageType } from '../../../../src/core/protocol/messages.ts'
import { Cluster } from '../../../support/clusters/cluster.ts'
import { batch } from '../../../support/formats/batches.ts'
import { Random, shuffled } from '../../../support/random.ts'
import { conclude, DUEL_TIMING, type Duelled, drawOdds, type Run, randomStep } from '../duel.ts'
import { Observer } from './observer.ts'

const { preAccept, preAcceptOk, accept, acceptOk, commit, recover, recoverOk, validate, validateOk } = MessageType

/** An instance to propose, and the replicas that will receive its PreAccept early. */
interface Plan {
  readonly row: number
  readonly keys: readonly string[]
  readonly isThrifty: boolean
  readonly near: readonly number[]
}

interface Proposal extends Plan {
  readonly slot: number
}

/**
 * Five to nine replicas, of which several coordinators crash while their interfering instances are half delivered. Some
 * of those are committed, and only their coordinators know. The others recover them under faults, and must then decide
 * all of them in bounded time, while the coordinators are still down. When these return, they must agree.
 */
export function orphans(seed: number, makeEngine: (replicas: number) => Engine): Duelled {
  const random = new Random(seed)
  let isThrifty = false
  const cluster = new Cluster({
    replicas: random.pick([5, 5, 5, 5, 6, 7, 7, 8, 9, 9]),
    isThrifty: () => isThrifty,
    makeEngine,
    random: random.next,
    slotsReserved: 2,
    // A coordinator waits for a wide quorum, and a crash then loses the record of its commit.
    timing: { ...DUEL_TIMING, ...(random.chance(0.5) && { lazyMs: 50, recordMs: 1 }) },
  })
  const observer = new Observer(cluster)
  const odds = { ...drawOdds(random), crash: random.pick([0, 0, 0.01]), restart: 1 }
  const run: Run = { cluster, random, odds, eager: random.chance(0.7), muted: [], restarts: 0, messages: 0 }
  const ids = cluster.replicas.map(({ id }) => id)
  const doomed = shuffled(random, ids).slice(0, cluster.replica(0).core.quorums.crashes)
  const proposals = drawPlans(run, doomed).map((plan) => {
    isThrifty = plan.isThrifty
    return { ...plan, slot: propose(run, plan) }
  })
  deliverHalf(run, proposals, doomed)
  crash(run, doomed)
  for (let left = random.below(2 * proposals.length + 1); left > 0; left--) recoverHalf(run, random.pick(proposals))
  for (let left = random.pick([0, 0, 100]); left > 0; left--) randomStep(run, random.pick(cluster.replicas))
  return conclude(run, observer)
}

/** Draws two to six instances, which share one key, or share a key with each neighbour in a ring. */
function drawPlans({ cluster, random }: Run, doomed: readonly number[]): Plan[] {
  const count = random.pick([2, 2, 2, 3, 3, 4, 6])
  const isRing = random.chance(0.4)
  const thrifty = random.pick([0, 0.5, 0.5, 1])
  const { fast, wide } = cluster.replica(0).core.quorums
  return Array.from({ length: count }, (_, i) => {
    // The coordinators that will crash take turns. Other instances belong to any replica.
    const row = random.chance(0.6) ? (doomed[i % doomed.length] as number) : random.pick(cluster.replicas).id
    const peers = cluster.replicas.flatMap(({ id }) => (id === row ? [] : [id]))
    const near = shuffled(random, peers).slice(0, random.pick([0, 1, fast - 2, fast - 1, fast - 1, wide - 1]))
    const keys = isRing ? [`key${i}`, `key${(i + 1) % count}`] : ['key']
    return { row, keys, isThrifty: random.chance(thrifty), near }
  })
}

/** Returns the slot. A thrifty instance chooses the near replicas, and may then ask the others too. */
function propose({ cluster, random }: Run, { row, keys, isThrifty, near }: Plan): number {
  const replica = cluster.replica(row)
  const { core } = replica
  const far = cluster.replicas.filter(({ id }) => id !== row && !near.includes(id))
  const unchosen = isThrifty ? shuffled(random, far).slice(0, core.quorums.fastCrashes) : []
  for (const { id } of unchosen) core.linkDown(id)
  const { slot } = replica.propose(batch(`${row}.${core.slot + 1}`, ...keys))
  if (isThrifty && random.chance(0.5)) cluster.cutAll()
  replica.flush()
  cluster.linkAll()
  return slot
}

/** Delivers a part of ballot 0. The coordinators that stay up get their responses only during the recoveries. */
function deliverHalf(run: Run, proposals: readonly Proposal[], doomed: readonly number[]): void {
  const { random } = run
  // Replicas agree on dependencies only if they receive PreAccepts in a similar order, so the near ones get them first.
  for (const { row, slot, near } of shuffled(random, proposals)) {
    for (const to of near) deliverSome(run, { type: preAccept, row, slot, to }, 1)
  }
  deliverSome(run, { type: preAccept }, random.pick([0, 0.3, 0.8]))
  for (const to of doomed) deliverSome(run, { type: preAcceptOk, to }, random.pick([0, 0.8, 1, 1]))
  for (const type of [accept, acceptOk, commit]) deliverSome(run, { type }, random.pick([0, 0, 0, 0.5]))
}

/** The coordinators crash, and some restart at once. Of their messages, only some PreAccepts stay in flight. */
function crash(run: Run, doomed: readonly number[]): void {
  const { cluster, random } = run
  const [late, restart] = [random.pick([0, 0.3]), random.pick([0, 0, 0.5])]
  for (const id of doomed) cluster.crash(id)
  cluster.messages = cluster.messages.filter(
    ({ from, message }) => !doomed.includes(from) || (message.type === preAccept && random.chance(late)),
  )
  for (const id of doomed) if (random.chance(restart)) cluster.restart(id)
  if (run.eager) cluster.cutAll()
}

/** Any replica starts a recovery, which stops after any phase. Its other messages stay in flight. */
function recoverHalf(run: Run, { row, slot }: Proposal): void {
  const { cluster, random } = run
  const replica = random.pick(cluster.replicas.filter(({ up }) => up))
  cluster.nowMs += 10
  replica.core.advance(cluster.nowMs)
  replica.receive((replica.id + 1) % cluster.replicas.length, { type: MessageType.tryRecover, epoch: 0, row, slot })
  const phases = [recover, recoverOk, validate, validateOk, MessageType.waiting, accept, acceptOk, commit]
  for (const type of phases.slice(0, random.pick([1, 3, 4, 5, 5, 6, 7, 8]))) {
    deliverSome(run, { type, row, slot }, random.pick([1, 1, 1, 1, 0.7]))
    if (random.chance(0.1)) deliverSome(run, { type: preAcceptOk }, 1)
  }
}

/** Delivers each message in flight that passes the filter with this probability, in any order. */
function deliverSome(run: Run, filter: Parameters<Cluster['find']>[0], probability: number): void {
  const { cluster, random } = run
  for (const sent of shuffled(random, cluster.find(filter))) {
    if (!random.chance(probability)) continue
    run.messages++
    cluster.deliver(sent)
  }
}
