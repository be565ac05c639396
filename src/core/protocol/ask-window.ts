/**
 * The Asks that a replica has in flight while it catches up. A row starts with one at a time. If a response was
 * complete, and has taken much less time than the round trip, the link is mostly idle. Further Asks then follow at the
 * pace of the responses, so that no queue builds up. A gap, or a response that was cut short, ends that.
 */

import type { Context } from './context.ts'
import type { AskInFlight, Row } from './instance.ts'
import { type Ask, MessageType } from './messages.ts'
import { mayRepeat } from './quota.ts'

/** The maximum number of slots in one Ask. */
export const ASK_COUNT = 256

/** The maximum bytes of batches in one response. No Ask is sent ahead while a peer has as many in flight. */
const RESPONSE_BYTES = 1 << 20

/** No Ask is sent ahead while a peer has this many in flight. */
const MAX_ASKS = 8

/** Members of earlier formats take an Ask that is sent ahead for a repetition, and drop it. */
function mayAskAhead({ options }: Context): boolean {
  return options.members.clusterVersion.format >= 15
}

/** Requests the slots after the committed prefix of a row, and gives up the Asks that were in flight. */
export function askNext(context: Context, row: Row, peer: number): void {
  // The responses to the later Asks may still arrive.
  const last = (row.asksInFlight[1]?.first ?? Number.POSITIVE_INFINITY) - 1
  row.abandonedTo = Math.max(row.abandonedTo, row.asksInFlight.at(-1)?.last ?? 0)
  if (row.asksInFlight.length > 0 || row.askedTo === 0 || peer !== row.askedPeer) row.lastResponse = null
  row.asksInFlight.length = row.fetchedBytes = 0
  row.askedPeer = peer
  row.asks = row.committedPrefix === row.askedPrefix ? row.asks + 1 : 0
  send(context, row, row.committedPrefix + 1, last)
  awaitOldest(context, row)
}

/** Requests the slots after those in flight, if the link has room for their response. */
export function askAhead(context: Context, row: Row): void {
  const { lastResponse, askedPeer } = row
  const newest = row.asksInFlight.at(-1)
  if (lastResponse === null || newest === undefined || !mayAskAhead(context)) return
  const { alive, committed, distanceMs } = context.peers.of(askedPeer)
  if (!alive || newest.last >= (committed[row.row] as number) || row.isCommitted(newest.last + 1)) return
  if (2 * lastResponse.ms >= distanceMs) return
  let [count, bytes] = [1, lastResponse.bytes]
  for (const other of context.rows) {
    if (other.askedPeer !== askedPeer) continue
    for (const { sentMs } of other.asksInFlight) {
      if (context.nowMs - sentMs <= Math.max(lastResponse.ms, other.lastResponse?.ms ?? 0)) return
      count++
      bytes += other.lastResponse?.bytes ?? RESPONSE_BYTES / 2
    }
  }
  if (count <= MAX_ASKS && bytes <= RESPONSE_BYTES) send(context, row, newest.last + 1)
}

/** Removes the Asks whose slots are all committed, and measures their responses. */
export function completeAsks(context: Context, row: Row): void {
  const count = row.asksInFlight.filter(({ last }) => last <= row.committedPrefix).length
  const newest = row.asksInFlight.splice(0, count).at(-1)
  if (newest === undefined) return
  const ms = Math.max(row.fetchedMs - newest.sentMs - context.peers.of(row.askedPeer).distanceMs, 0)
  // A repeated Ask may have been completed by the response to the earlier one.
  const isMeasured = newest.first > row.abandonedTo && newest.last - newest.first + 1 === ASK_COUNT
  row.lastResponse = isMeasured ? { bytes: row.fetchedBytes / count, ms } : null
  row.fetchedBytes = 0
  if (row.asksInFlight.length > 0) awaitOldest(context, row)
}

function send(context: Context, row: Row, first: number, maxLast = Number.POSITIVE_INFINITY): void {
  const last = Math.min(first + ASK_COUNT - 1, context.peers.of(row.askedPeer).committed[row.row] as number, maxLast)
  row.asksInFlight.push({ first, last, sentMs: context.nowMs })
  const { epoch } = context
  context.sendNow(row.askedPeer, { type: MessageType.ask, epoch, row: row.row, slot: first, count: last - first + 1 })
}

function awaitOldest(context: Context, row: Row): void {
  const { first, last } = row.asksInFlight[0] as AskInFlight
  row.askedPrefix = first - 1
  row.askedTo = last
  // Asking again before the response can arrive would fill the link with duplicate responses.
  const { askMs, maxRetryMs } = context.timing
  const pauseMs = Math.min(askMs * 3 * 2 ** Math.min(row.asks, 16), maxRetryMs)
  row.askDueMs = context.nowMs + pauseMs + Math.min(context.peers.of(row.askedPeer).roundTripMs, maxRetryMs)
}

/**
 * Returns the bytes of batches after which the response to an Ask ends; at most 0 if it gets none. The requester only
 * predicts sizes, so the limit of the bytes in flight is enforced here. Responses of the last round trip can make a
 * link look congested, so an Ask beyond their slots counts as a repetition only if the round trip has doubled.
 */
export function responseRoom(context: Context, from: number, { row, slot, count }: Ask): number {
  const peer = context.peers.of(from)
  const inFlight = peer.responsesInFlight.filter(({ sentMs }) => context.nowMs - sentMs < peer.distanceMs)
  peer.responsesInFlight = inFlight
  if (inFlight.length === 0 || count === 1 || !mayAskAhead(context))
    return mayRepeat(context, from) ? RESPONSE_BYTES : 0
  const overlaps = inFlight.some((other) => other.row === row && other.slot + other.count > slot)
  if ((overlaps || peer.roundTripMs > 2 * peer.distanceMs) && !mayRepeat(context, from)) return 0
  // The only Ask of a row would have to wait for its timeout.
  if (!inFlight.some((other) => other.row === row)) return RESPONSE_BYTES
  return inFlight.reduce((room, { bytes }) => room - bytes, RESPONSE_BYTES)
}
