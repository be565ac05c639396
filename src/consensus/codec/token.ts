import type { Vector } from '../engine/engine.ts'
import { EpaxosError, ErrorCode } from '../errors.ts'
import { hexOf } from '../execution/bytes.ts'
import type { Executed, SlotRange } from '../protocol/executed.ts'

/**
 * A token names what had executed at a replica: everything that the replica had answered, and everything that its
 * answers had shown. A read that is at least as new as a token sees all that, at whichever replica. As text: the
 * beginning of the cluster's id, the epoch, and per row the highest executed slot, `3f9a1c02-0-12.7.3`.
 */
const TOKEN = /^([0-9a-f]{8})-(0|[1-9]\d{0,9})-((?:0|[1-9]\d{0,15})(?:\.(?:0|[1-9]\d{0,15})){0,15})$/

/** Tells clusters apart, so that a token of another cluster is noticed. */
const CLUSTER_DIGITS = 8

interface Place {
  readonly clusterId: string
  readonly epoch: number
}

export function encodeToken({ clusterId, epoch }: Place, frontier: Vector): string {
  return `${clusterId.slice(0, CLUSTER_DIGITS)}-${epoch}-${frontier.join('.')}`
}

/**
 * How far a state must be to be as new as the token. Throws an `EpaxosError`: `malformed` for anything but a token of
 * this cluster, `not_ready` for one of a later epoch.
 */
export function decodeToken(token: string, { clusterId, epoch }: Place, rows: number): Vector {
  const read = readToken(token, clusterId)
  if (read.epoch > epoch) throw new EpaxosError(ErrorCode.notReady, 'the token is of a later epoch')
  // What had executed in an earlier epoch has executed in every state of this one.
  if (read.epoch < epoch) return new Array<number>(rows).fill(0)
  if (read.slots.length === rows) return read.slots
  throw new EpaxosError(ErrorCode.malformed, 'not a token of this cluster')
}

/** Throws an `EpaxosError` with code `malformed` for anything but a token of this cluster, of whichever epoch. */
export function readToken(token: string, clusterId: string): { readonly epoch: number; readonly slots: Vector } {
  const [, cluster, epoch, text = ''] = TOKEN.exec(token) ?? []
  const slots = text.split('.').map(Number)
  if (cluster === undefined || !slots.every(Number.isSafeInteger)) {
    throw new EpaxosError(ErrorCode.malformed, 'not a token of a replica')
  }
  if (cluster !== clusterId.slice(0, CLUSTER_DIGITS)) {
    throw new EpaxosError(ErrorCode.malformed, 'the token is of another cluster')
  }
  return { epoch: Number(epoch), slots }
}

/**
 * Puts tokens of one cluster together: a state as new as the result is as new as both. A later epoch contains all of an
 * earlier one. Either may be empty. It has the rows of `a` where both are of one epoch.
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

/** How far a watch has come. */
export interface WatchPlace {
  /** Exactly the instances whose changes it has seen. */
  readonly seen: Executed
  /** The log of changes in which it has read, and how far: a shortcut, as long as it stays with that replica. */
  readonly log: string
  readonly position: number
  /** While it reads all keys that there are: the last one that it got, empty before the first. Null otherwise. */
  readonly after: Uint8Array | null
}

/**
 * As text: cluster and epoch as in other tokens; the executed prefixes; runs of executed slots behind a gap,
 * `row:first+count`; log and position; the key in hexadecimal behind a `k`. For example
 * `3f9a1c02-0-12.7.3-1:9+2-5be01a44-120-`.
 */
const SLOT = '\\d{1,15}'
const RUN = `\\d{1,2}:${SLOT}\\+${SLOT}`
const CHANGES = new RegExp(
  `^([0-9a-f]{8})-(\\d{1,10})-(${SLOT}(?:\\.${SLOT}){0,15})-((?:${RUN}(?:,${RUN})*)?)-` +
    `([0-9a-f]{8})-(${SLOT})-(k(?:[0-9a-f]{2}){0,1024})?$`,
)

export function encodeWatchToken({ clusterId, epoch }: Place, { seen, log, position, after }: WatchPlace): string {
  const runs = seen.runs.map(({ row, first, count }) => `${row}:${first}+${count}`).join(',')
  const key = after === null ? '' : `k${hexOf(after)}`
  return `${clusterId.slice(0, CLUSTER_DIGITS)}-${epoch}-${seen.prefix.join('.')}-${runs}-${log}-${position}-${key}`
}

/**
 * Null for a token of an earlier epoch, or of another cluster: this one may have been made of a backup of that. Throws
 * an `EpaxosError`: `malformed` for anything but a token of a watch, `not_ready` for one of a later epoch.
 */
export function decodeWatchToken(token: string, { clusterId, epoch }: Place, rows: number): WatchPlace | null {
  const [, cluster, epochText, prefixes = '', runs = '', log = '', position, key] = CHANGES.exec(token) ?? []
  if (cluster === undefined) throw new EpaxosError(ErrorCode.malformed, 'not a token of a watch')
  if (cluster !== clusterId.slice(0, CLUSTER_DIGITS)) return null
  if (Number(epochText) > epoch) throw new EpaxosError(ErrorCode.notReady, 'the token is of a later epoch')
  if (Number(epochText) < epoch) return null
  const seen = { prefix: prefixes.split('.').map(Number), runs: runs === '' ? [] : runs.split(',').map(runOf) }
  if (seen.prefix.length !== rows || seen.runs.some(({ row }) => row >= rows)) {
    throw new EpaxosError(ErrorCode.malformed, 'not a token of this cluster')
  }
  return { seen, log, position: Number(position), after: key === undefined ? null : bytesOf(key.slice(1)) }
}

function runOf(text: string): SlotRange {
  const [row, first, count] = text.split(/[:+]/).map(Number) as [number, number, number]
  return { row, first, count }
}

function bytesOf(hex: string): Uint8Array {
  return Uint8Array.from({ length: hex.length / 2 }, (_, i) => Number.parseInt(hex.slice(2 * i, 2 * i + 2), 16))
}
