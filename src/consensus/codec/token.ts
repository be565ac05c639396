import { fromLatin1, hexOf, latin1 } from '../../core/base/bytes.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { Vector } from '../../core/engine/engine.ts'
import type { Executed, SlotRange } from '../../core/protocol/executed.ts'
import { LISTING_MARK } from '../execution/watch.ts'

/**
 * A read token identifies what a replica had executed: every write that it had acknowledged or that its
 * responses had revealed. A read that is at least as recent as the token observes all of that, on any replica. The text
 * form is a prefix of the cluster id, the epoch, and the highest executed slot per row: `3f9a1c02-0-12.7.3`.
 */
const TOKEN = /^([0-9a-f]{8})-(0|[1-9]\d{0,9})-((?:0|[1-9]\d{0,15})(?:\.(?:0|[1-9]\d{0,15})){0,15})$/

/** The length of the cluster id prefix, which detects tokens from other clusters. */
const CLUSTER_DIGITS = 8

interface ClusterEpoch {
  readonly clusterId: string
  readonly epoch: number
}

export function encodeToken({ clusterId, epoch }: ClusterEpoch, frontier: Vector): string {
  return `${clusterId.slice(0, CLUSTER_DIGITS)}-${epoch}-${frontier.join('.')}`
}

/**
 * Returns the slots that a replica must have executed to satisfy the token. Throws an `EpaxosError`: `malformed` for
 * anything but a token of this cluster, `not_ready` for a token from a later epoch.
 */
export function decodeToken(token: string, { clusterId, epoch }: ClusterEpoch, rows: number): Vector {
  const read = readToken(token, clusterId)
  if (read.epoch > epoch)
    throw new EpaxosError(
      ErrorCode.notReady,
      'the token is from a later membership epoch than this replica has reached',
    )
  // Every state of this epoch includes everything executed in earlier epochs.
  if (read.epoch < epoch) return new Array<number>(rows).fill(0)
  if (read.slots.length === rows) return read.slots
  throw new EpaxosError(ErrorCode.malformed, 'invalid token: it does not match the members of this cluster')
}

/** Parses a token of this cluster, from any epoch. Throws an `EpaxosError` with code `malformed` otherwise. */
export function readToken(token: string, clusterId: string): { readonly epoch: number; readonly slots: Vector } {
  const [, cluster, epoch, text = ''] = TOKEN.exec(token) ?? []
  const slots = text.split('.').map(Number)
  if (cluster === undefined || !slots.every(Number.isSafeInteger)) {
    throw new EpaxosError(ErrorCode.malformed, 'invalid token: not a read token')
  }
  if (cluster !== clusterId.slice(0, CLUSTER_DIGITS)) {
    throw new EpaxosError(ErrorCode.malformed, 'invalid token: it was issued by another cluster')
  }
  return { epoch: Number(epoch), slots }
}

/**
 * Merges two tokens of one cluster: a state that satisfies the result satisfies both. A later epoch subsumes an earlier
 * one. Either token may be empty. If both are from the same epoch, the result has the rows of `a`.
 */
export function union(a: string, b: string): string {
  if (a === '' || b === '') return a || b
  const [cluster, epochOfA, slotsOfA = ''] = a.split('-')
  const [, epochOfB, slotsOfB = ''] = b.split('-')
  if (epochOfA !== epochOfB) return Number(epochOfA) > Number(epochOfB) ? a : b
  const others = slotsOfB.split('.').map(Number)
  const slots = slotsOfA.split('.').map((slot, row) => Math.max(Number(slot), others[row] ?? 0))
  return `${cluster}-${epochOfA}-${slots.join('.')}`
}

/** The position of a watch. */
export interface WatchPosition {
  /** The exact set of instances whose changes the watch has seen. */
  readonly seen: Executed
  /** The change log that the watch has read, and its position there: a shortcut while it stays on the same replica. */
  readonly log: string
  readonly position: number
  /** During the initial scan of all keys, the last key delivered (empty before the first); null otherwise. */
  readonly after: Uint8Array | null
}

/**
 * The text form of a watch token: cluster and epoch as in other tokens; the executed prefixes; ranges of executed slots
 * after a gap, as `row:first+count`; log and position; `k` and the key in hexadecimal. For example
 * `3f9a1c02-0-12.7.3-1:9+2-5be01a44-120-`. A key above 1 KiB follows {@link LONG_KEY_MARK} in base64url instead, so
 * that one of 8 KiB fits into the headers of an HTTP request.
 */
const SLOT = '\\d{1,15}'
const RUN = `\\d{1,2}:${SLOT}\\+${SLOT}`
export const LONG_KEY_MARK = 'K'
const MAX_HEX_KEY_BYTES = 1024
const KEY = `${LISTING_MARK}(?:[0-9a-f]{2}){0,${MAX_HEX_KEY_BYTES}}|${LONG_KEY_MARK}(?:[\\w-]{4}){0,2730}[\\w-]{2,4}`
const CHANGES = new RegExp(
  `^([0-9a-f]{8})-(\\d{1,10})-(${SLOT}(?:\\.${SLOT}){0,15})-((?:${RUN}(?:,${RUN})*)?)-` +
    `([0-9a-f]{8})-(${SLOT})-(${KEY})?$`,
)

export function encodeWatchToken(
  { clusterId, epoch }: ClusterEpoch,
  { seen, log, position, after }: WatchPosition,
): string {
  const runs = seen.runs.map(({ row, first, count }) => `${row}:${first}+${count}`).join(',')
  const key = after === null ? '' : encodeKey(after)
  return `${clusterId.slice(0, CLUSTER_DIGITS)}-${epoch}-${seen.prefix.join('.')}-${runs}-${log}-${position}-${key}`
}

/**
 * Returns null for a token from an earlier epoch or from another cluster, since this cluster may have been restored
 * from a backup of that one. Throws an `EpaxosError`: `malformed` for anything but a watch token, `not_ready` for a
 * token from a later epoch.
 */
export function decodeWatchToken(
  token: string,
  { clusterId, epoch }: ClusterEpoch,
  rows: number,
): WatchPosition | null {
  const [, cluster, epochText, prefixes = '', runs = '', log = '', position, key] = CHANGES.exec(token) ?? []
  if (cluster === undefined) throw new EpaxosError(ErrorCode.malformed, 'invalid token: not a watch token')
  if (cluster !== clusterId.slice(0, CLUSTER_DIGITS)) return null
  if (Number(epochText) > epoch)
    throw new EpaxosError(
      ErrorCode.notReady,
      'the token is from a later membership epoch than this replica has reached',
    )
  if (Number(epochText) < epoch) return null
  const seen = { prefix: prefixes.split('.').map(Number), runs: runs === '' ? [] : runs.split(',').map(runOf) }
  if (seen.prefix.length !== rows || seen.runs.some(({ row }) => row >= rows)) {
    throw new EpaxosError(ErrorCode.malformed, 'invalid token: it does not match the members of this cluster')
  }
  return { seen, log, position: Number(position), after: key === undefined ? null : decodeKey(key) }
}

function runOf(text: string): SlotRange {
  const [row, first, count] = text.split(/[:+]/).map(Number) as [number, number, number]
  return { row, first, count }
}

function encodeKey(key: Uint8Array): string {
  if (key.length <= MAX_HEX_KEY_BYTES) return LISTING_MARK + hexOf(key)
  return LONG_KEY_MARK + btoa(latin1(key)).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '')
}

function decodeKey(marked: string): Uint8Array {
  const text = marked.slice(1)
  if (marked[0] === LONG_KEY_MARK) return fromLatin1(atob(text.replaceAll('-', '+').replaceAll('_', '/')))
  return Uint8Array.from({ length: text.length / 2 }, (_, i) => Number.parseInt(text.slice(2 * i, 2 * i + 2), 16))
}
