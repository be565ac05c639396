import type { Engine } from '../../../src/core/engine/engine.ts'
import { MessageType } from '../../../src/core/protocol/messages.ts'
import { Cluster, type Sent } from '../../support/clusters/cluster.ts'
import type { TestReplica } from '../../support/clusters/test-replica.ts'
import { batch } from '../../support/formats/batches.ts'
import { Random } from '../../support/random.ts'
import { finish } from './explore/finish.ts'
import { type End, Observer } from './explore/observer.ts'

export interface Duelled {
  readonly ends: ReadonlyMap<End, number>
  /** Messages sent, by type. */
  readonly sentByType: readonly number[]
  readonly restarts: number
  readonly messages: number
  /** The decisions in their order: the same for the same seed. */
  readonly decisions: string
}

interface Odds {
  /** The probability that a Commit is lost: then recoveries have to find out. */
  readonly lostCommit: number
  readonly lost: number
  readonly repeated: number
  /**
   * The probability that a Recover is lost on its way to the coordinator of its instance: otherwise most recoveries end
   * there in a no-op (case c).
   */
  readonly deaf: number
  /** The probability of a crash, per step. */
  readonly crash: number
  /** The probability that a restart follows a crash at once. */
  readonly restart: number
  readonly sync: number
  /** The probability per step that a recovery is provoked. */
  readonly recover: number
}

/**
 * A few interfering instances, and many replicas that recover them concurrently, in ballots that preempt each other.
 * What is rare in {@link explore} is common here. Messages arrive in any order. At the end the replicas that are up
 * must decide everything, and then all replicas must.
 */
export function duel(seed: number, makeEngine: (replicas: number) => Engine): Duelled {
  const random = new Random(seed)
  const replicas = random.pick([2, 3, 3, 4, 5, 5, 5, 5, 5, 5, 7, 9])
  const odds = drawOdds(random)
  const thrifty = random.pick([0, 0.5, 1])
  const cluster = new Cluster({
    isThrifty: () => random.chance(thrifty),
    replicas,
    makeEngine,
    random: random.next,
    autoSync: random.chance(0.5),
    timing: DUEL_TIMING,
  })
  const observer = new Observer(cluster)
  const run: Run = { cluster, random, odds, eager: random.chance(0.6), muted: [], restarts: 0, messages: 0 }
  if (run.eager) cluster.cutAll()
  play(run, 40 + random.below(120))
  return conclude(run, observer)
}

/** No heartbeats are sent, no peer is suspected, and retries come within a few ms. */
export const DUEL_TIMING = {
  heartbeatMs: 1e9,
  idleHeartbeatMs: 1e9,
  checkIntervalMs: 1,
  suspectMs: 1e9,
  retryMs: 1,
  recoverMs: 1,
  maxRetryMs: 4,
  quorumTimeoutMs: 1,
}

export function drawOdds(random: Random): Odds {
  return {
    lostCommit: random.pick([0.2, 0.9, 1]),
    lost: random.pick([0, 0.02, 0.2]),
    repeated: random.pick([0, 0.1]),
    deaf: random.pick([0, 0.8, 1]),
    crash: random.pick([0, 0.01, 0.05]),
    restart: random.pick([0, 0.5, 1]),
    sync: random.pick([0.1, 0.3]),
    recover: random.pick([0.02, 0.05, 0.1]),
  }
}

/** Ends the faults, waits for all decisions, and checks them. */
export function conclude(run: Run, { ends, sentByType }: Observer): Duelled {
  const { cluster, random, messages } = run
  const restarts = run.restarts + cluster.replicas.filter((replica) => !replica.up).length
  finish(cluster, random)
  cluster.check()
  const decisions = [...cluster.decisions].map(([id, { command, deps }]) => `${id}=${command}[${deps}]`).join(' ')
  return { ends, sentByType, restarts, messages, decisions }
}

export interface Run {
  readonly cluster: Cluster
  readonly random: Random
  readonly odds: Odds
  /** Considers no link up, so that every decision uses the first quorum of responses. */
  readonly eager: boolean
  /** At most f coordinators whose messages are all lost from some step on, so that the others have to recover. */
  muted: readonly number[]
  restarts: number
  messages: number
}

function play(run: Run, steps: number): void {
  const { cluster, random } = run
  const keys = random.chance(0.8) ? [['a']] : [['a'], ['a', 'b'], ['?a'], ['b'], ['*']]
  const proposers = pickProposers(run)
  const propose = (): void => {
    const proposer = cluster.replica(proposers.pop() as number)
    if (proposer.up) proposer.propose(batch(`c${proposers.length}`, ...random.pick(keys)))
  }
  const crashes = cluster.replica(0).core.quorums.crashes
  const muted = random.chance(0.6) ? proposers.slice(0, random.below(crashes + 1)) : []
  const together = random.chance(0.7)
  if (together) {
    while (proposers.length > 0) propose()
    preAcceptSome(run)
  }
  const mutedFrom = together ? 0 : random.below(60)
  for (let step = 0; step < steps; step++) {
    if (step === mutedFrom) run.muted = muted
    const replica = cluster.replica(random.below(cluster.replicas.length))
    if (proposers.length > 0 && random.chance(0.1)) propose()
    else randomStep(run, replica)
  }
}

/** The replica crashes, restarts, recovers an instance or syncs its journal; or any message arrives or is lost. */
export function randomStep(run: Run, replica: TestReplica): void {
  const { random, odds } = run
  if (random.chance(odds.crash)) crashOrRestart(run, replica)
  else if (random.chance(odds.recover)) provoke(run, replica)
  else if (random.chance(odds.sync) && replica.up && replica.unsynced > 0) replica.sync()
  else if (!deliverAny(run)) syncOrProvoke(run, replica)
}

/**
 * The proposals are concurrent. Each replica receives them in its own order, and coordinators receive some responses.
 */
function preAcceptSome({ cluster, random }: Run): void {
  for (const replica of cluster.replicas) if (replica.unsynced > 0) replica.sync()
  const [heard, responded] = [random.pick([0.5, 0.8, 1]), random.pick([0, 0.5, 1])]
  const deliver = (type: number, chance: number): void => {
    const sent = cluster.find({ type })
    while (sent.length > 0) {
      const [one] = sent.splice(random.below(sent.length), 1)
      if (one !== undefined && random.chance(chance)) cluster.deliver(one)
    }
    for (const replica of cluster.replicas) if (replica.unsynced > 0) replica.sync()
  }
  deliver(MessageType.preAccept, heard)
  deliver(MessageType.preAcceptOk, responded)
}

/** One to four instances, mostly of different rows. */
function pickProposers({ cluster, random }: Run): number[] {
  const count = random.pick([1, 2, 2, 3, 3, 4])
  const rows = cluster.replicas.map(({ id }) => ({ id, rank: random.next() })).sort((a, b) => a.rank - b.rank)
  return Array.from({ length: count }, (_, i) => (random.chance(0.8) ? rows[i % rows.length]?.id : rows[0]?.id) ?? 0)
}

/** Returns whether there was a message to deliver or to lose. */
function deliverAny(run: Run): boolean {
  const { cluster, random, odds, muted } = run
  const audible =
    muted.length === 0
      ? cluster.messages
      : cluster.messages.filter(({ from, to }) => !muted.includes(from) && !muted.includes(to))
  if (audible.length === 0) return false
  const sent = random.pick(audible)
  run.messages++
  if (random.chance(oddsOfLoss(sent, odds))) cluster.drop(sent)
  else cluster.deliver(sent, random.chance(odds.repeated))
  return true
}

/** Nothing is in flight: continues with what waits for a disk, or with the next recovery. */
function syncOrProvoke(run: Run, replica: TestReplica): void {
  const waiting = run.cluster.replicas.filter((r) => r.up && r.unsynced > 0)
  if (waiting.length > 0) run.random.pick(waiting).sync()
  else provoke(run, replica)
}

function oddsOfLoss({ to, message }: Sent, odds: Odds): number {
  if (message.type === MessageType.commit) return odds.lostCommit
  return message.type === MessageType.recover && message.row === to ? odds.deaf : odds.lost
}

/** Up to f replicas are down at a time. A restart loses what was not synced. */
function crashOrRestart(run: Run, replica: TestReplica): void {
  const { cluster, random, odds } = run
  if (!replica.up) return restart(run, replica)
  const down = cluster.replicas.filter((r) => !r.up).length
  if (random.chance(odds.restart)) {
    replica.crash()
    restart(run, replica)
  } else if (down < replica.core.quorums.crashes) replica.crash()
}

function restart(run: Run, replica: TestReplica): void {
  run.restarts++
  run.cluster.restart(replica.id)
  if (run.eager) run.cluster.cutAll()
}

/** The replica recovers an instance, or everything that is open there. */
function provoke({ cluster, random, muted }: Run, replica: TestReplica): void {
  if (!replica.up || muted.includes(replica.id)) return
  cluster.nowMs += random.pick([1, 3, 10])
  if (random.chance(0.3)) return replica.tick()
  const row = random.below(cluster.replicas.length)
  const slot = cluster.replica(row).core.slot
  if (slot === 0) return
  const from = (replica.id + 1) % cluster.replicas.length
  replica.core.tick(cluster.nowMs)
  replica.receive(from, { type: MessageType.tryRecover, epoch: 0, row, slot: 1 + random.below(slot) })
}
