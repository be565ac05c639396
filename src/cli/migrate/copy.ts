import { type Ask, ReplyError } from './connection.ts'
import { NO_TTL, READERS, withFieldTtls } from './contents.ts'
import { Digest } from './digest.ts'
import { Draft } from './draft.ts'
import type { Stat } from './keys.ts'
import type { Item } from './pieces.ts'

/** The two sides have their own clocks, and a key may expire a little early: expiry times this close are equal. */
const EXPIRY_TOLERANCE_MS = 2000

/** The outcome of copying one source key. */
export type CopyOutcome = 'copied' | 'same' | 'replaced' | 'differs' | 'changed' | 'inexact'

/** The connection to the source, the two to the target, and whether a copy may overwrite a key. */
type Route = Readonly<{ source: Ask; read: Ask; write: Ask; replace: boolean }>

/** What was read of a key on one side. */
interface Summary {
  readonly digest: Digest
  /** Whether the key came in one piece and kept its TTL meanwhile, so that a concurrent write cannot have torn it. */
  readonly isAtomic: boolean
  /** The key expires between these times, by `performance.now()`; they are infinite if it has no TTL. */
  readonly minExpiryMs: number
  readonly maxExpiryMs: number
}

/**
 * Compares a key of the source with that of the target, and copies it if it is missing there, or differs and `replace`
 * is set. Resolves with null if the key has gone meanwhile. Rejects with a `ReplyError` if a side refuses a command.
 * @param from the stat of the key at the source
 * @param to its stat at the target, if that is known
 */
export async function copyKey(route: Route, key: Buffer, from: Stat, to?: Stat): Promise<CopyOutcome | null> {
  const { source, replace } = route
  const present = await read(route.read, key, to)
  if (present !== null) {
    const original = await read(source, key, from)
    if (original === null) return null
    if (isEqual(original, present)) return 'same'
    if (!replace) return 'differs'
  }
  // A key that was missing at its stat may exist by now, also because SCAN can return it twice. It is then compared.
  const wasMissing = to?.type === 'none'
  const written = await transfer(route, key, from, replace && !wasMissing)
  if (written === 'differs' && wasMissing) return await copyKey(route, key, from)
  if (written === null || typeof written === 'string') return written
  if (!isEqual(written, await read(route.read, key, from))) return 'inexact'
  return present === null ? 'copied' : 'replaced'
}

/**
 * Reads a key, and passes each piece to `onPiece`. Resolves with null if the key does not exist to the end.
 * @param expected saves the commands for the type and the length, unless the key turns out to have others
 */
async function read(
  ask: Ask,
  key: Buffer,
  expected?: Stat,
  onPiece?: (items: readonly Item[]) => Promise<void>,
): Promise<Summary | null> {
  const type = expected?.type ?? String(await ask(['TYPE', key]))
  if (type === 'none') return null
  const digest = new Digest()
  let [pieceCount, itemCount] = [0, 0]
  // Only a copy needs it. It travels with the first piece, and an error recurs below.
  const firstTtl = onPiece && ask(['PTTL', key]).catch(() => null)
  try {
    const reader = READERS.get(type)
    if (reader === undefined) throw new ReplyError(`unsupported type ${type}`)
    for await (const piece of reader.read(ask, key, expected?.isShort)) {
      const items = type === 'hash' ? await withFieldTtls(ask, key, piece) : piece
      digest.add(items)
      pieceCount++
      itemCount += items.length
      if (items.length > 0) await onPiece?.(items)
    }
  } catch (error) {
    if (expected === undefined || pieceCount > 0 || !(error instanceof ReplyError)) throw error
    return await read(ask, key, undefined, onPiece)
  }
  const askedMs = performance.now()
  const ttlMs = (await ask(['PTTL', key])) as number
  const leftMs = ttlMs === NO_TTL ? Number.POSITIVE_INFINITY : ttlMs
  if (itemCount === 0 || leftMs <= 0) return null
  const isAtomic = pieceCount === 1 && isSameTtl(Number(await firstTtl), ttlMs)
  return { digest, isAtomic, minExpiryMs: askedMs + leftMs, maxExpiryMs: performance.now() + leftMs }
}

/** Compares two replies of `PTTL`. */
function isSameTtl(one: number, other: number): boolean {
  return one > 0 && other > 0 ? Math.abs(one - other) <= EXPIRY_TOLERANCE_MS : one === other
}

/** Whether the whole key expires within the tolerance, so that it may be gone on only one side. */
function isExpiring({ digest, minExpiryMs }: Summary): boolean {
  return minExpiryMs <= performance.now() + EXPIRY_TOLERANCE_MS || digest.after(Date.now() + EXPIRY_TOLERANCE_MS) === 0n
}

function isEqual(one: Summary, other: Summary | null): boolean {
  if (other === null) return isExpiring(one)
  const timeMs = Date.now() + EXPIRY_TOLERANCE_MS
  return (
    one.minExpiryMs <= other.maxExpiryMs + EXPIRY_TOLERANCE_MS &&
    other.minExpiryMs <= one.maxExpiryMs + EXPIRY_TOLERANCE_MS &&
    one.digest.equals(other.digest, timeMs)
  )
}

/**
 * Copies a key, which appears atomically in the target, and resolves with what was read. Resolves with `differs` if a
 * client has created the key meanwhile and it must stay, with `changed` if the copy may mix two states of the source,
 * and with null if it has expired meanwhile. In these cases the target keeps what it had.
 */
async function transfer(
  route: Route,
  key: Buffer,
  from: Stat,
  replace: boolean,
): Promise<Summary | 'differs' | 'changed' | null> {
  const draft = new Draft(route.write, key)
  try {
    const summary = await read(route.source, key, from, (items) => draft.append(items))
    if (summary === null) return null
    if (!summary.isAtomic && !isEqual(summary, await read(route.source, key))) return 'changed'
    if (!(await draft.finish(Number.isFinite(summary.maxExpiryMs)))) {
      if (isExpiring(summary)) return null
      throw new ReplyError('the unfinished copy was deleted')
    }
    const ttlMs = Math.ceil(summary.maxExpiryMs - performance.now())
    if (ttlMs <= 0) return null
    return (await draft.publish(ttlMs, replace)) ? summary : 'differs'
  } finally {
    await draft.discard()
  }
}
