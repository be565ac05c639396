import type { Engine } from '../../../../../src/core/engine/engine.ts'
import { MessageType } from '../../../../../src/core/protocol/messages.ts'
import { recover } from '../../../../../src/core/protocol/recover.ts'
import { DUEL_TIMING } from '../../../../core/protocol/duel.ts'
import { Cluster } from '../../../../support/clusters/cluster.ts'
import { batch } from '../../../../support/formats/batches.ts'
import { Random, shuffled } from '../../../../support/random.ts'

const { preAccept, preAcceptOk, accept, acceptOk, commit, recoverOk, validate, validateOk, waiting } = MessageType

/** The request and the response of each phase of a recovery. */
const PHASES = [
  [MessageType.recover, recoverOk],
  [validate, validateOk],
  [accept, acceptOk],
] as const

/** The types of delayed messages that arrive in one step. */
const DELAYED = [PHASES[0], [accept, validate], PHASES[2], [preAccept], [preAcceptOk], [commit]]

interface Run {
  readonly cluster: Cluster
  readonly random: Random
}

/**
 * A random run in which the recoveries of two or three interfering instances wait for each other. In `orphans`, all
 * coordinators crash together. Here a quorum usually lacks the coordinator of its own instance, but may have those of
 * the others. The run need not end with a decision: only the model judges it.
 */
export function contested(seed: number, makeEngine: (replicas: number) => Engine): void {
  const random = new Random(seed)
  const thrifty = random.pick([0, 0, 0.5, 1])
  const cluster = new Cluster({
    replicas: random.pick([5, 5, 5, 7]),
    makeEngine,
    timing: { ...DUEL_TIMING, lazyMs: 1e9 },
    slotsReserved: 1,
    isThrifty: () => random.chance(thrifty),
  })
  const run = { cluster, random }
  const proposers = shuffled(random, cluster.replicas).slice(0, random.pick([2, 2, 3]))
  for (const proposer of proposers) {
    proposer.doomed = random.chance(0.05)
    proposer.propose(batch(`${proposer.id}.1`, 'key'))
    if (random.chance(0.1)) deliver(run, { type: preAccept }, 0.3)
  }
  deliver(run, { type: preAccept }, random.pick([0.4, 0.6, 0.8]))
  cluster.cutAll()
  for (let left = 4 + random.below(16); left > 0; left--) step(run, random.pick(proposers).id)
}

function step(run: Run, row: number): void {
  const { cluster, random } = run
  const choice = random.next()
  if (choice < 0.45) recoverWithQuorum(run, row)
  else if (choice < 0.6) deliver(run, { type: waiting })
  else if (choice < 0.68) {
    const id = random.chance(0.7) ? row : random.pick(cluster.replicas).id
    cluster.crash(id)
    cluster.restart(id)
    cluster.cutAll()
  } else if (choice < 0.71) random.pick(cluster.replicas).doomed = true
  else for (const type of random.pick(DELAYED)) deliver(run, { type, row }, 0.6)
}

/** A replica recovers the first slot of the row with a minimal quorum, and mostly stops before its Accept arrives. */
function recoverWithQuorum(run: Run, row: number): void {
  const { cluster, random } = run
  const ids = cluster.replicas.map(({ id }) => id)
  const [from, ...others] = shuffled(random, random.chance(0.85) ? ids.filter((id) => id !== row) : ids)
  const recoverer = cluster.replica(from as number)
  const instance = recoverer.core.open(row, 1)
  if (instance.committed) return
  recover(recoverer.core, instance)
  recoverer.flush()
  const peers = others.slice(0, recoverer.core.quorums.recovery - 1)
  for (const [request, response] of PHASES.slice(0, random.pick([2, 2, 2, 3]))) {
    for (const to of peers) deliver(run, { type: request, row, from: recoverer.id, to })
    deliver(run, { type: response, row, to: recoverer.id })
  }
}

/** Delivers each matching message with this probability, in any order. Some stay in flight, and may arrive again. */
function deliver({ cluster, random }: Run, filter: Parameters<Cluster['find']>[0], probability = 1): void {
  for (const sent of shuffled(random, cluster.find(filter))) {
    if (random.chance(probability)) cluster.deliver(sent, random.chance(0.3))
  }
}
