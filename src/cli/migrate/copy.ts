import { randomBytes } from 'node:crypto'
import { type Line, type Reply, ReplyError } from './connection.ts'
import { type Ask, type Contents, contentsOf, isSame, withoutFieldsExpiredAt } from './contents.ts'

/** The two sides have their own clocks, and a key may expire a little early: expiry times this close are equal. */
const EXPIRY_TOLERANCE_MS = 2000

/** A collection is built under a temporary name with this prefix, and then renamed. */
export const UNFINISHED = 'epaxos:import:'
/** The TTL of a temporary key, which removes what a killed import has left. */
const UNFINISHED_MS = 3_600_000

/** The outcome of copying one source key. */
export type CopyOutcome = 'copied' | 'same' | 'replaced' | 'differs' | 'large' | 'inexact'

/** A key as it was read from one side. */
interface Side {
  /** Empty if there is no such key. */
  readonly contents: Contents
  /** The key expires between these times, by `performance.now()`; they are infinite if it has no TTL. */
  readonly minExpiryMs: number
  readonly maxExpiryMs: number
}

/** The replies of `PTTL` for a key without a TTL, and for a missing one. */
const NO_TTL = -1
const NO_KEY = -2

/**
 * Compares a key of the source with that of the target, and copies it if it is missing there, or differs and `replace`
 * is set. Resolves with null if the key has gone meanwhile. Rejects with a `ReplyError` if a side refuses a command.
 */
export async function copyKey(source: Ask, target: Ask, key: Buffer, replace: boolean): Promise<CopyOutcome | null> {
  const unfinished = Buffer.from(UNFINISHED + randomBytes(16).toString('hex'))
  const readTarget = () => read(target, key, unfinished).catch(unlessTooLarge)
  const [theirs, ours] = await Promise.all([read(source, key, unfinished), readTarget()])
  if (theirs.contents.length === 0 || theirs.maxExpiryMs <= performance.now()) return null
  const isMissing = ours?.contents.length === 0
  if (ours !== null && !isMissing && isEqual(theirs, ours)) return 'same'
  if (!isMissing && !replace) return ours === null ? 'large' : 'differs'
  const written = await write(target, key, unfinished, theirs, replace)
  if (written !== 'written') return written
  const copy = await readTarget()
  if (copy !== null && !isEqual(theirs, copy)) return 'inexact'
  return isMissing ? 'copied' : 'replaced'
}

async function read(ask: Ask, key: Buffer, into: Buffer): Promise<Side> {
  const contents = await contentsOf(ask, key, into)
  const askedMs = performance.now()
  const ttlMs = contents.length === 0 ? NO_KEY : ((await ask(['PTTL', key])) as number)
  const leftMs = ttlMs === NO_TTL ? Number.POSITIVE_INFINITY : Math.max(ttlMs, 0)
  return {
    contents: leftMs === 0 ? [] : contents,
    minExpiryMs: askedMs + leftMs,
    maxExpiryMs: performance.now() + leftMs,
  }
}

/** Returns null for a collection that exists in the target but is too large for one reply. */
function unlessTooLarge(error: Error): null {
  if (error instanceof ReplyError && error.message.includes('too large')) return null
  throw error
}

/** The contents that outlive the tolerance: anything that expires sooner may be gone on only one side. */
function lasting({ contents, minExpiryMs }: Side): Contents {
  if (minExpiryMs <= performance.now() + EXPIRY_TOLERANCE_MS) return []
  return withoutFieldsExpiredAt(contents, Date.now() + EXPIRY_TOLERANCE_MS)
}

function isEqual(theirs: Side, ours: Side): boolean {
  if (ours.contents.length === 0) return lasting(theirs).length === 0
  const isSameExpiry =
    theirs.minExpiryMs <= ours.maxExpiryMs + EXPIRY_TOLERANCE_MS &&
    ours.minExpiryMs <= theirs.maxExpiryMs + EXPIRY_TOLERANCE_MS
  const timeMs = Date.now() + EXPIRY_TOLERANCE_MS
  return (
    isSameExpiry &&
    isSame(withoutFieldsExpiredAt(theirs.contents, timeMs), withoutFieldsExpiredAt(ours.contents, timeMs))
  )
}

/**
 * Writes a key atomically. Resolves with `differs` if a client has created the key meanwhile and it must stay, and with
 * null if it has expired meanwhile.
 */
async function write(
  target: Ask,
  key: Buffer,
  unfinished: Buffer,
  theirs: Side,
  replace: boolean,
): Promise<'written' | 'differs' | null> {
  const { contents, maxExpiryMs } = theirs
  const hasTtl = Number.isFinite(maxExpiryMs)
  const ttlMs = () => String(Math.max(Math.ceil(maxExpiryMs - performance.now()), 1))
  const [[name, , value]] = contents as [Line]
  if (name === 'SET') {
    const options = [...(hasTtl ? ['PX', ttlMs()] : []), ...(replace ? [] : ['NX'])]
    return (await target(['SET', key, value as Buffer, ...options])) === null ? 'differs' : 'written'
  }
  const send = (lines: readonly Line[]) => Promise.all(lines.map((line) => target(line)))
  let isRenamed = false
  try {
    await send([...contents.slice(0, 1), ['PEXPIRE', unfinished, String(UNFINISHED_MS)], ...contents.slice(1)])
    // If the temporary key was deleted between two pieces, the later one has created it again, without the TTL.
    if (((await target(['PTTL', unfinished])) as number) < 0) {
      if (lasting(theirs).length === 0) return null
      throw new ReplyError('the unfinished copy was deleted')
    }
    const ttl = hasTtl ? ['PEXPIRE', unfinished, ttlMs()] : ['PERSIST', unfinished]
    const replies = await send([['MULTI'], ttl, [replace ? 'RENAME' : 'RENAMENX', unfinished, key], ['EXEC']])
    isRenamed = (replies.at(-1) as Reply[])[1] !== 0
    return isRenamed ? 'written' : 'differs'
  } finally {
    if (!isRenamed) await target(['DEL', unfinished])
  }
}
