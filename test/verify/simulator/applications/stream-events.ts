/** Counts what happens to the streams of applications while they have several groups in flight at one replica. */

import { GroupReader } from '../../../../src/consensus/execution/group-reader.ts'
import { ResultReader, Status } from '../../../../src/consensus/execution/results.ts'
import { streamName } from '../../../../src/consensus/execution/streams.ts'
import type { Requester, Respond } from '../../../../src/consensus/node/base/requests.ts'
import type { Reads } from '../../../../src/consensus/node/clients/reads/reads.ts'
import type { Entry } from '../../../../src/consensus/node/clients/writes/groups/entry.ts'
import type { Proposals } from '../../../../src/consensus/node/clients/writes/proposals.ts'
import { ErrorCode } from '../../../../src/core/base/errors.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { World } from '../cluster/world.ts'

const OWNERS = ['Redis', 'library', 'embedded'] as const

type StreamOwner = (typeof OWNERS)[number]

type StreamEvent = 'busy' | 'shed' | 'halt' | 'no-op' | 'unknown' | 'failover' | 'expiry' | 'forwarding' | 'new epoch'

/** The name of the counter of an event. */
export function streamCounter(owner: StreamOwner, event: StreamEvent): string {
  return `${owner} stream: ${event}`
}

/** The names of the counters of these events, for every kind of client. */
export function inAllStreams(...events: StreamEvent[]): string[] {
  return events.flatMap((event) => OWNERS.map((owner) => streamCounter(owner, event)))
}

/** Of the owners of pooled streams, only a Redis connection can go away, and so has a signal. */
function ownerOf({ stream, signal }: Requester): StreamOwner {
  if (stream === 'session') return 'library'
  return signal === undefined ? 'embedded' : 'Redis'
}

/** Counts the events that show in responses, and the quorum reads that overlap on one connection. */
export function countResponses({ counters, sweeps }: World, { requests }: ReplicaRun): void {
  /** The number of groups without a response, by the name of their stream or by the signal of their connection. */
  const open = new Map<unknown, number>()
  const change = (key: unknown, by: number) => open.set(key, (open.get(key) ?? 0) + by).get(key) as number
  const reader = new GroupReader()
  const route = requests.route.bind(requests)
  requests.route = (group, mode, respond, min, requester) => {
    if (requester === undefined) return route(group, mode, respond, min)
    reader.reopen(group, 0)
    const name = requester.stream === undefined ? null : streamName(requester.stream, reader.session())
    const key = name ?? requester.signal ?? {}
    if (change(key, 1) > 1 && mode === 'ordered') counters.add('quorum reads behind another of their connection')
    const count = (event: StreamEvent) => counters.add(streamCounter(ownerOf(requester), event))
    let isAdmitted = false
    const counted: Respond = (response) => {
      if (change(key, -1) > 0 && name !== null) {
        if (response.outcome === 'unknown') count('unknown')
        if (response.outcome === 'refused' && response.code === ErrorCode.busy && !isAdmitted) count('busy')
        if (response.outcome === 'done' && sweeps.has('expired', name)) count('expiry')
      }
      if (mode === 'ordered' && response.outcome === 'done') {
        const results = new ResultReader(response.results)
        if (results.next() && results.status === Status.crowded) counters.add('quorum reads to be repeated')
      }
      respond(response)
    }
    route(group, mode, counted, min, requester)
    isAdmitted = true
  }
}

/** Counts the reads of several keys whose attempt outside the log has failed. */
export function countRepeatedReads({ counters }: World, reads: Reads): void {
  const run = reads.run.bind(reads)
  reads.run = (budget) => {
    const { repeated } = reads.counts
    run(budget)
    if (reads.counts.repeated > repeated) counters.add('reads of several keys repeated in the log')
  }
}

/** Counts the events that a member handles by itself. */
export function countProposals({ counters }: World, proposals: Proposals): void {
  const count = (event: StreamEvent, entries: Iterable<Entry> = []) => {
    for (const { stream, requester } of entries) {
      if (stream !== null && stream.entries.length > 1) counters.add(streamCounter(ownerOf(requester), event))
    }
  }
  const { proposer } = proposals
  const { queue, held, forwarder } = proposer
  for (const batches of [queue, held]) {
    const takeOverdue = batches.takeOverdue.bind(batches)
    batches.takeOverdue = (nowMs) => {
      const overdue = takeOverdue(nowMs)
      count('shed', overdue?.entries)
      return overdue
    }
  }
  queue.add = tapped(queue.add.bind(queue), (entry) => {
    if (entry.completed > 0 || (entry.remainder?.neededGrowth ?? 0) > 0) count('halt', [entry])
  })
  queue.addAgain = tapped(queue.addAgain.bind(queue), ({ entries }) => count('no-op', entries))
  forwarder.send = tapped(forwarder.send.bind(forwarder), (_, { entries }) => count('forwarding', entries))
  proposals.handOver = tapped(proposals.handOver.bind(proposals), () => count('new epoch', proposer.entries()))
}

/** Returns a function that calls `tap` before `method`. */
function tapped<Args extends unknown[], Result>(
  method: (...args: Args) => Result,
  tap: NoInfer<(...args: Args) => void>,
) {
  return (...args: Args): Result => {
    tap(...args)
    return method(...args)
  }
}
