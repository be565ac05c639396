import { MAX_BACKPRESSURE_BYTES } from '../../../../src/consensus/transport/transport.ts'
import { decodeFrame } from '../../../../src/core/codec/core.ts'
import { type Unsealed, unsealed } from '../../../../src/core/codec/frame.ts'
import { type Membership, rowOf } from '../../../../src/core/protocol/membership.ts'
import { type AnyMessage, MessageType } from '../../../../src/core/protocol/messages.ts'
import { MemoryNetwork, type MemoryNetworkOptions } from '../../../../src/testing/memory/memory-links.ts'
import type { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import type { Counters } from '../counters.ts'
import { type Options, stream } from '../options.ts'

export interface NetworkContext {
  readonly options: Options
  readonly time: VirtualTime
  readonly counters: Counters
  /** Fault injection has ended: no frame is lost or duplicated any more. */
  readonly healed: boolean
  membersOf(epoch: number): Membership | null
}

/**
 * Returns a network with delays, losses and duplicates drawn from the seed.
 *
 * @param others overrides what is drawn
 */
export function makeNetwork(context: NetworkContext, others: Partial<MemoryNetworkOptions>): MemoryNetwork {
  const { options, time } = context
  const { replicas, seed, network } = options
  const random = stream(seed, 'network')
  const distances = Array.from({ length: replicas * replicas }, () => random.next() * network.distanceMs)
  /** A replica that joins later gets the distances of an initial member. */
  const place = (id: number) => (id + replicas) % replicas
  const delay = (from: number, to: number): number =>
    (distances[place(from) * replicas + place(to)] as number) +
    (from + to === 1 ? network.farMs : 0) +
    random.next() * network.jitterMs
  /** The next scheduled action is a step of a handshake, which continues in promises. */
  let handshake = false
  return new MemoryNetwork({
    schedule: (delayMs, action) => {
      time.after(delayMs, action, handshake)
      handshake = false
    },
    delayMs: (from, to) => {
      handshake = true
      return delay(from, to)
    },
    fate: (from, to, frame) => {
      const delays = [delay(from, to)]
      if (context.healed) return delays
      const { loss, late } = chancesOf(context, to, frame)
      if (random.chance(loss)) {
        context.counters.add('frames lost')
        return []
      }
      if (random.chance(late)) return [delay(from, to) + random.next() * LATE_MS]
      if (random.chance(network.duplicate)) {
        context.counters.add('duplicates')
        delays.push(delay(from, to) + random.next() * 10 * network.jitterMs)
      }
      return delays
    },
    ordered: network.ordered,
    bytesPerMs: () => (context.healed || network.bytesPerMs === 0 ? Number.POSITIVE_INFINITY : network.bytesPerMs),
    // Closing a link loses the frames in flight.
    maxBufferedBytes: () => (context.healed ? MAX_BACKPRESSURE_BYTES : network.mostBufferedBytes),
    random: stream(seed, 'dialling').next,
    ...others,
  })
}

/** How much later a late frame may arrive. */
const LATE_MS = 300

/** The probability that a frame is lost, and that a frame that is not lost is late. */
function chancesOf(context: NetworkContext, to: number, frame: Uint8Array): { loss: number; late: number } {
  const { loss, lostCommit, lostOk, deaf } = context.options.network
  const chances = { loss, late: 0 }
  if (lostCommit + lostOk + deaf === 0) return chances
  const { content, epoch } = unsealed(frame) as Unsealed
  const members = context.membersOf(epoch)
  if (members === null) return chances
  const row = rowOf(members, to)
  decodeFrame(content, members, (message: AnyMessage) => {
    if (message.type === MessageType.commit) chances.loss = Math.max(chances.loss, lostCommit)
    if (message.type === MessageType.preAcceptOk) chances.loss = Math.max(chances.loss, lostOk)
    if (message.type !== MessageType.recover || message.row !== row) return
    chances.loss = Math.max(chances.loss, deaf / 2)
    chances.late = deaf
  })
  return chances
}
