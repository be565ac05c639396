import { type Ask, ReplyError } from './connection.ts'
import { NO_TTL, READERS, withFieldTtls } from './contents.ts'
import { Digest } from './digest.ts'
import { Draft } from './draft.ts'
import type { Item } from './pieces.ts'
import type { Target } from './target.ts'

/** The two sides have their own clocks, and a key may expire a little early: expiry times this close are equal. */
const EXPIRY_TOLERANCE_MS = 2000

/** The outcome of copying one source key. */
export type CopyOutcome = 'copied' | 'same' | 'replaced' | 'differs' | 'changed' | 'inexact'

/** What was read of a key on one side. */
interface Summary {
  readonly digest: Digest
  /** Whether the key came in one piece, so that a concurrent write cannot have torn it. */
  readonly isAtomic: boolean
  /** The key expires between these times, by `performance.now()`; they are infinite if it has no TTL. */
  readonly minExpiryMs: number
  readonly maxExpiryMs: number
}

/**
 * Compares a key of the source with that of the target, and copies it if it is missing there, or differs and `replace`
 * is set. Resolves with null if the key has gone meanwhile. Rejects with a `ReplyError` if a side refuses a command.
 */
export async function copyKey(source: Ask, target: Target, key: Buffer, replace: boolean): Promise<CopyOutcome | null> {
  const present = await read(target.read, key)
  if (present !== null) {
    const original = await read(source, key)
    if (original === null) return null
    if (isEqual(original, present)) return 'same'
    if (!replace) return 'differs'
  }
  const written = await transfer(source, target.write, key, replace)
  if (written === null || written === 'differs') return written
  const [original, copy] = await Promise.all([written.isAtomic ? written : read(source, key), read(target.read, key)])
  if (!isEqual(written, original)) return 'changed'
  if (!isEqual(written, copy)) return 'inexact'
  return present === null ? 'copied' : 'replaced'
}

/** Reads a key, and passes each piece to `onPiece`. Resolves with null if the key does not exist to the end. */
async function read(
  ask: Ask,
  key: Buffer,
  onPiece?: (items: readonly Item[]) => Promise<void>,
): Promise<Summary | null> {
  const type = String(await ask(['TYPE', key]))
  if (type === 'none') return null
  const reader = READERS.get(type)
  if (reader === undefined) throw new ReplyError(`unsupported type ${type}`)
  const digest = new Digest()
  let [pieceCount, itemCount] = [0, 0]
  for await (const piece of reader(ask, key)) {
    const items = type === 'hash' ? await withFieldTtls(ask, key, piece) : piece
    for (const item of items) digest.add(item)
    pieceCount++
    itemCount += items.length
    if (items.length > 0) await onPiece?.(items)
  }
  const askedMs = performance.now()
  const ttlMs = (await ask(['PTTL', key])) as number
  const leftMs = ttlMs === NO_TTL ? Number.POSITIVE_INFINITY : ttlMs
  if (itemCount === 0 || leftMs <= 0) return null
  return { digest, isAtomic: pieceCount === 1, minExpiryMs: askedMs + leftMs, maxExpiryMs: performance.now() + leftMs }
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
    one.digest.after(timeMs) === other.digest.after(timeMs)
  )
}

/**
 * Copies a key, which appears atomically in the target, and resolves with what was read. Resolves with `differs` if a
 * client has created the key meanwhile and it must stay, and with null if it has expired meanwhile.
 */
async function transfer(source: Ask, target: Ask, key: Buffer, replace: boolean): Promise<Summary | 'differs' | null> {
  const draft = new Draft(target, key)
  try {
    const summary = await read(source, key, (items) => draft.append(items))
    if (summary === null) return null
    if (!(await draft.finish())) {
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
