/** Scripted runs for the states that random runs reach too seldom. Only the model judges them. */
import { MessageType } from '../../../../../src/core/protocol/messages.ts'
import { Cluster, type ClusterOptions, type Sent } from '../../../../support/clusters/cluster.ts'
import { batch } from '../../../../support/formats/batches.ts'

type MakeEngine = ClusterOptions['makeEngine']

const { preAccept, preAcceptOk } = MessageType

export const STORIES: Record<string, (makeEngine: MakeEngine) => void> = {
  'a fast commit is lost before it is final, and its batch becomes a no-op'(makeEngine) {
    const cluster = commitNarrowly({ makeEngine })
    cluster.crash(0)
    cluster.crash(1)
    cluster.messages = []
    cluster.restart(0)
    cluster.run(() => cluster.replica(2).core.executed.has(0, 1), 60_000)
  },

  'a wide quorum completes while the record of a fast commit is being written'(makeEngine) {
    const cluster = commitNarrowly({ makeEngine })
    preAcceptAt(cluster, 2)
    cluster.crash(0)
    cluster.restart(0)
  },

  'a cluster without a journal commits on any fast quorum'(makeEngine) {
    commitNarrowly({ makeEngine, memory: true })
  },

  'a batch is recovered without a dependency on an interfering one that is truncated'(makeEngine) {
    const cluster = new Cluster({ replicas: 5, makeEngine })
    cluster.replica(1).propose(batch('late', 'key'))
    const [early, late] = [2, 0].map((to) => cluster.find({ type: preAccept, to })[0]) as [Sent, Sent]
    cluster.messages = []
    cluster.deliver(early)
    // Replicas 0, 3 and 4 commit 0.1 without a dependency, and all truncate it. No other message about 1.1 arrives.
    cluster.replica(0).propose(batch('truncated', 'key'))
    for (let round = 0; round < 8; round++) {
      cluster.deliverAll(({ message }) => !('row' in message) || message.row === 0)
      cluster.messages = []
      cluster.nowMs += 100
      for (const replica of cluster.replicas) replica.tick()
    }
    cluster.deliver(late)
    cluster.crash(0)
    cluster.crash(1)
    cluster.messages = []
    cluster.run(() => cluster.decisions.has('1.1'), 60_000)
  },
}

/** Replica 0 commits on the fast path with replica 1 alone, and its COM never becomes durable. */
function commitNarrowly(options: Omit<ClusterOptions, 'replicas'>): Cluster {
  const cluster = new Cluster({ replicas: 3, slotsReserved: 1, ...options })
  cluster.replica(0).propose(batch('a', 'key'))
  cluster.replica(0).doomed = true
  preAcceptAt(cluster, 1)
  return cluster
}

function preAcceptAt(cluster: Cluster, id: number): void {
  cluster.deliverAll(({ to, message }) => message.type === preAcceptOk || (message.type === preAccept && to === id))
}
