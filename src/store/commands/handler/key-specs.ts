import { storedKey } from '../../encoding/databases.ts'
import { type Arguments, NO_INTEGER, ReplyError, SYNTAX } from './arguments.ts'

// The key specifications of the command table. In a `call`, position 0 is the name of the command or subcommand.

/** The arguments of a command as its handler gets them. */
export interface BoundArguments {
  /** The keys of the store (../../encoding/databases.ts). */
  readonly keys: readonly Uint8Array[]
  /** The other arguments, without the name. */
  readonly args: readonly Uint8Array[]
  /** The command may access keys that it does not name, so it interferes with all commands. */
  readonly isWide: boolean
}

/** Which arguments of a command are keys. */
export interface KeyPositions {
  /** What `COMMAND` reports: the first key, the last (negative from the end) and the step; zeros unless fixed. */
  readonly range: readonly [first: number, last: number, step: number]
  /** The bounds on the number of keys that the handler gets. */
  readonly min: number
  readonly max: number
  /** The positions in ascending order. Throws a {@link ReplyError} if the arguments that locate them are invalid. */
  find(call: Arguments): readonly number[]
}

/** Where the keys of a command are, and what it does with them. */
export interface KeySpec extends KeyPositions {
  /** Whether the command may change the key at this index of its `count` bound keys. */
  isWritten(index: number, count: number): boolean
  /** What the command always does with all keys of the store, if anything. */
  readonly all: 'reads' | 'writes' | null
  /** Separates the keys from the other arguments. Throws like {@link find}. */
  bind(call: Arguments, database: number): BoundArguments
}

const ANY = Number.POSITIVE_INFINITY
const MOVABLE = [0, 0, 0] as const

/** The command only reads its keys. They are at `first`, or from there to `last`, which is negative from the end. */
export function reads(first: number | KeyPositions, last?: number): KeySpec {
  return specOf(positionsOf(first, last), () => false)
}

/** The command may change all its keys. Takes positions like {@link reads}, and the distance between two keys. */
export function writes(first: number | KeyPositions, last?: number, step = 1): KeySpec {
  return specOf(positionsOf(first, last, step), () => true)
}

/** The command changes its first key, and reads at least one other. Takes positions like {@link reads}. */
export function stores(first: number | KeyPositions, last?: number): KeySpec {
  return specOf({ ...positionsOf(first, last), min: 2 }, (index) => index === 0)
}

export const NO_KEYS: KeySpec = reads({ range: MOVABLE, min: 0, max: 0, find: () => [] })
export const READS_ALL: KeySpec = {
  ...NO_KEYS,
  all: 'reads',
  bind: ({ args }) => ({ keys: [], args: args.slice(1), isWide: true }),
}
export const WRITES_ALL: KeySpec = { ...READS_ALL, all: 'writes' }

function positionsOf(first: number | KeyPositions, last = first as number, step = 1): KeyPositions {
  if (typeof first !== 'number') return first
  const range = [first, last, step] as const
  if (last < 0) return { range, min: 1, max: ANY, find: ({ args }) => between(first, args.length + last, step) }
  const fixed = between(first, last, step)
  return { range, min: fixed.length, max: fixed.length, find: () => fixed }
}

function between(first: number, last: number, step = 1): number[] {
  const positions: number[] = []
  for (let at = first; at <= last; at += step) positions.push(at)
  return positions
}

function specOf({ range, min, max, find }: KeyPositions, isWritten: KeySpec['isWritten']): KeySpec {
  return { range, min, max, find, isWritten, all: null, bind: (call, database) => split(call, find(call), database) }
}

function split({ args: all }: Arguments, positions: readonly number[], database: number): BoundArguments {
  // Fast path: most commands have one key, which comes first.
  if (positions.length === 1 && positions[0] === 1) {
    return { keys: [storedKey(database, all[1] as Uint8Array)], args: all.slice(2), isWide: false }
  }
  const keys: Uint8Array[] = []
  const args: Uint8Array[] = []
  for (let at = 1; at < all.length; at++) {
    if (at === positions[keys.length]) keys.push(storedKey(database, all[at] as Uint8Array))
    else args.push(all[at] as Uint8Array)
  }
  return { keys, args, isWide: false }
}

const NO_COUNT = 'ERR numkeys should be greater than 0'

/**
 * The keys follow their number, which is at position `at`.
 * @param errors the errors for a number that is invalid, below 1, or above the number of arguments
 */
export function counted(
  at: number,
  errors: { readonly invalid?: string; readonly tooFew?: (name: string) => string; readonly tooMany?: string } = {},
): KeyPositions {
  const find = (call: Arguments) => {
    const count = call.number(at, errors.invalid ?? NO_COUNT)
    if (count < 1) throw new ReplyError(errors.tooFew?.(call.name) ?? NO_COUNT)
    if (at + count >= call.args.length) throw new ReplyError(errors.tooMany ?? SYNTAX)
    return between(at + 1, at + count)
  }
  return { range: MOVABLE, min: 1, max: ANY, find }
}

/** Like {@link counted}, with the errors of the commands that combine sorted sets. */
export function inputs(at: number): KeyPositions {
  const tooFew = (name: string) => `ERR at least 1 input key is needed for '${name}' command`
  return counted(at, { invalid: NO_INTEGER, tooFew })
}

export const MISSING_PAIRS = 'ERR wrong number of key-value pairs'

/** The first argument is the number of pairs that follow it, each of a key and its value. */
export const COUNTED_PAIRS: KeyPositions = {
  range: MOVABLE,
  min: 1,
  max: ANY,
  find(call) {
    const count = call.between(1, 1, 2 ** 31 - 1, 'ERR invalid numkeys value')
    if (2 + 2 * count > call.args.length) throw new ReplyError(MISSING_PAIRS)
    return between(2, 2 * count, 2)
  },
}

/** The first argument is a key too. */
export function withDestination(others: KeyPositions): KeyPositions {
  return { ...others, find: (call) => [1, ...others.find(call)] }
}

/** How many values follow the options of `SORT`, `XREAD` and `XREADGROUP`. */
const VALUES: ReadonlyMap<string, number> = new Map(
  Object.entries({ BY: 1, GET: 1, STORE: 1, LIMIT: 2, COUNT: 1, BLOCK: 1, GROUP: 2, STREAMS: ANY }),
)

/** The last position of an option from `first` on, or -1. Option values that look like the option are skipped. */
export function optionAt(call: Arguments, name: string, first = 1): number {
  let found = -1
  for (let at = first; at < call.args.length;) {
    const option = call.word(at)
    if (option === name) found = at
    at += 1 + (VALUES.get(option) ?? 0)
  }
  return found
}

/**
 * The option `STREAMS` is followed by the keys, and then by one ID per key.
 * @param ids describes the valid IDs in an error
 */
export function afterStreams(ids: string): KeyPositions {
  const find = (call: Arguments) => {
    const at = optionAt(call, 'STREAMS')
    if (at < 0) throw new ReplyError(SYNTAX)
    const count = (call.args.length - at - 1) / 2
    if (count >= 1 && Number.isInteger(count)) return between(at + 1, at + count)
    // Errors in earlier arguments are reported first.
    const limit = optionAt(call, 'COUNT')
    if (limit > 0) call.number(limit + 1)
    throw new ReplyError(`ERR Unbalanced '${call.name}' list of streams: for each stream key ${ids} must be specified.`)
  }
  return { range: MOVABLE, min: 1, max: ANY, find }
}

const STAR = 0x2a

/** The `BY` and `GET` patterns that have a star, with which a sort can read any key. */
export function sortPatternsOf(call: Arguments): readonly Uint8Array[] {
  return call.args.filter((arg, at) => at > 2 && /^(BY|GET)$/.test(call.word(at - 1)) && arg.includes(STAR))
}

/** The position of the key after `STORE`; 0 if there is none. */
function destinationAt(call: Arguments): number {
  const at = optionAt(call, 'STORE', 2) + 1
  return at < call.args.length ? at : 0
}

export const SORT_RO_KEYS: KeySpec = {
  ...reads(1),
  bind: (call, database) => ({ ...split(call, [1], database), isWide: sortPatternsOf(call).length > 0 }),
}

/** With `STORE`, the handler gets the destination before the source, and does not get the option. */
export const SORT_KEYS: KeySpec = {
  ...reads(1),
  max: 2,
  find: (call) => (destinationAt(call) > 0 ? [1, destinationAt(call)] : [1]),
  isWritten: (index, count) => count === 2 && index === 0,
  bind(call, database) {
    const target = destinationAt(call)
    if (target === 0) return SORT_RO_KEYS.bind(call, database)
    return {
      keys: [target, 1].map((at) => storedKey(database, call.args[at] as Uint8Array)),
      args: call.args.filter((_, at) => at > 1 && at !== target - 1 && at !== target),
      isWide: sortPatternsOf(call).length > 0,
    }
  },
}
