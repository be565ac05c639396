/** Splits a batch by the keys of its groups, and joins batches. A group, the commands of a request, is never split. */
import { EVERYTHING } from '../../../../../core/engine/footprint.ts'
import { allKeysOf, KeyCounts, type KeyRanges } from '../../../../../core/engine/key-counts.ts'
import type { Batch } from '../../../../../core/protocol/messages.ts'
import type { FullBatch, GroupEnd } from './batching.ts'

/**
 * How a batch is proposed:
 *
 * - `free`: it waits for no other replica, as far as this replica knows.
 * - `blocked`: it waits for writes of other replicas, or is likely to. Anything that interferes with it waits too.
 * - `steered`: it is forwarded to another member, which proposes it. Either several replicas write one of its keys, or
 *   that member asks for all writes.
 * - `copies`: it consists of forwarded batches that this replica proposes. The replicas that forwarded them respond to
 *   the clients.
 */
export type Route = 'free' | 'blocked' | 'steered' | 'copies'

export interface Part {
  readonly batch: Batch
  /** The indexes of the groups in the original batch. */
  readonly groups: readonly number[]
  readonly route: Route
  readonly work: number
}

type KeySet = Pick<KeyCounts, 'interferes'>

/** A group that interferes with one of these sets of keys takes the route of that name. `steered` has priority. */
export interface RouteKeys {
  readonly blocked: readonly KeySet[]
  readonly steered: readonly KeySet[]
}

const ROUTES = ['free', 'blocked', 'steered'] as const

const BEGINNING: GroupEnd = { bytes: 0, writes: 0, reads: 0, work: 0, leads: false }

/**
 * Splits a batch into its free, blocked and steered groups, in that order. A group is never in an earlier part than an
 * earlier group that interferes with it, so the two keep their order.
 */
export function splitBatch(fullBatch: FullBatch, keys: RouteKeys): Part[] {
  const { batch, ends } = fullBatch
  const routes = routesOf(fullBatch, keys)
  const [route] = routes as [Route]
  if (routes.every((other) => other === route)) {
    return [{ batch, groups: [...ends.keys()], route, work: before(ends, ends.length).work }]
  }
  return ROUTES.filter((each) => routes.includes(each)).map((each) => select(fullBatch, routes, each))
}

function routesOf(fullBatch: FullBatch, keys: RouteKeys): Route[] {
  const { batch, ends } = fullBatch
  const { footprint } = batch
  const routes = new Array<Route>(ends.length).fill('free')
  // The footprint says that some group interferes with everything, but not which, so the batch cannot be split.
  if ((footprint[0] as number) >= EVERYTHING) return routes.fill('blocked')
  const earlier = { blocked: new KeyCounts(), steered: new KeyCounts() }
  const blocked = [earlier.blocked, ...keys.blocked]
  const steered = [earlier.steered, ...keys.steered]
  for (let first = 0, end = 1; first < ends.length; first = end++) {
    while (end < ends.length && ends[end - 1]?.leads) end++
    const ranges = rangesOf(fullBatch, first, end)
    const interferes = (set: KeySet) => set.interferes(footprint, ranges)
    const route = steered.some(interferes) ? 'steered' : blocked.some(interferes) ? 'blocked' : null
    if (route === null) continue
    routes.fill(route, first, end)
    if (end < ends.length) earlier[route].count(footprint, 1, ranges)
  }
  return routes
}

/** Builds a batch from the groups with this route. Adjacent groups are copied together. */
function select(fullBatch: FullBatch, routes: readonly Route[], route: Route): Part {
  const { batch, ends } = fullBatch
  const groups: number[] = []
  const pieces: Piece[] = []
  let work = 0
  for (let first = routes.indexOf(route), end = 0; first >= 0; first = routes.indexOf(route, end)) {
    for (end = first; routes[end] === route; end++) groups.push(end)
    const commands = batch.commands.subarray(before(ends, first).bytes, before(ends, end).bytes)
    pieces.push({ batch: { commands, footprint: batch.footprint }, keys: rangesOf(fullBatch, first, end) })
    work += before(ends, end).work - before(ends, first).work
  }
  return { batch: joinPieces(pieces), groups, route, work }
}

/** Returns one batch with the commands of all of these, in order. */
export function joinBatches(batches: readonly Batch[]): Batch {
  if (batches.length === 1) return batches[0] as Batch
  return joinPieces(batches.map((batch) => ({ batch, keys: allKeysOf(batch.footprint) })))
}

/** Commands, with the part of a footprint that belongs to them. */
interface Piece {
  readonly batch: Batch
  readonly keys: KeyRanges
}

function joinPieces(pieces: readonly Piece[]): Batch {
  const writes = pieces.map(({ batch, keys }) => batch.footprint.subarray(...keys.written))
  const reads = pieces.map(({ batch, keys }) => batch.footprint.subarray(...keys.read))
  const everything = pieces.some(({ batch }) => (batch.footprint[0] as number) >= EVERYTHING) ? EVERYTHING : 0
  const words = [Uint32Array.of(sizeOf(writes) / 2 + everything), ...writes, ...reads]
  const commands = pieces.map(({ batch }) => batch.commands)
  return {
    footprint: joined(new Uint32Array(sizeOf(words)), words),
    commands: joined(new Uint8Array(sizeOf(commands)), commands),
  }
}

function sizeOf(parts: readonly { readonly length: number }[]): number {
  return parts.reduce((sum, { length }) => sum + length, 0)
}

function joined<T extends Uint8Array | Uint32Array>(all: T, parts: readonly T[]): T {
  let at = 0
  for (const part of parts) {
    all.set(part, at)
    at += part.length
  }
  return all
}

function before(ends: readonly GroupEnd[], i: number): GroupEnd {
  return ends[i - 1] ?? BEGINNING
}

/** The keys of the groups `[first, end)`. */
function rangesOf({ batch, ends }: FullBatch, first: number, end: number): KeyRanges {
  const [from, to] = [before(ends, first), before(ends, end)]
  const reads = 1 + 2 * (batch.footprint[0] as number)
  return { written: [1 + from.writes, 1 + to.writes], read: [reads + from.reads, reads + to.reads] }
}
