import type { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import { type CollectionCommand, readCollectionCommand } from '../collection-command.ts'
import { type Item, MAX_TRANSACTION_RESULT_BYTES, ResultOutcome, writeOutcome } from '../command-results.ts'
import { meter } from '../meter.ts'
import type { Table } from '../table.ts'
import { type CollectionOperation, CommandContext, ReplyError } from './command-context.ts'
import { FIELD_TTLS } from './field-ttls.ts'
import { HASHES } from './hash.ts'
import { KEYS } from './keys.ts'
import { LISTS } from './list.ts'
import type { Pages } from './pages.ts'
import { REMOVED_ENTRIES } from './removed-entries.ts'
import { ReplyWriter } from './reply-writer.ts'
import { SETS } from './set.ts'
import { SORTING } from './sort.ts'
import { SORTED_SETS } from './sorted-set.ts'
import { scratch } from './spans.ts'
import { STREAMS } from './stream-entries.ts'
import { STREAM_GROUPS } from './stream-groups.ts'
import { STREAM_INFO } from './stream-info.ts'
import { STRINGS } from './strings.ts'

/** All commands on collections, by name. */
const OPERATIONS: ReadonlyMap<string, CollectionOperation> = new Map(
  Object.entries({
    ...KEYS,
    ...STRINGS,
    ...SORTING,
    ...HASHES,
    ...FIELD_TTLS,
    ...LISTS,
    ...SETS,
    ...SORTED_SETS,
    ...STREAMS,
    ...REMOVED_ENTRIES,
    ...STREAM_GROUPS,
    ...STREAM_INFO,
  }),
)

const reply = new ReplyWriter()

/** These take or claim as many elements as their arguments ask for. */
const TAKERS: ReadonlySet<string> = new Set([
  ...['lpop', 'rpop', 'lmpop', 'blmpop', 'spop', 'zpopmin', 'zpopmax', 'zmpop', 'bzmpop'],
  ...['hgetdel', 'hgetex', 'xreadgroup', 'xclaim', 'xautoclaim'],
])

/** Such a reply cannot be requested again, so nothing is removed if it is too large for a client to receive. */
export const MAX_TAKEN_BYTES: number = MAX_TRANSACTION_RESULT_BYTES

/** Whether a command with so many arguments, besides its keys, may reply with several elements that it takes. */
export function takesSeveral(name: string, args: number): boolean {
  return args > 0 && TAKERS.has(name)
}

/** The keys and the other arguments without which a command would throw, at every replica. Others need one key. */
const MIN: ReadonlyMap<string, readonly [keys: number, args: number]> = new Map(
  [
    [1, 1, 'hexists hget hstrlen lpos sismember xack xackdel xgroup|destroy xinfo|consumers xpending'],
    [1, 1, 'zrank zrevrank zscore'],
    [1, 2, 'hsetnx lrem lset xgroup|create xgroup|createconsumer xgroup|delconsumer xgroup|setid'],
    [1, 2, 'zincrby zlexcount zrangebylex zremrangebylex zrevrangebylex'],
    [1, 3, 'linsert'],
    [1, 4, 'xautoclaim xclaim'],
    [2, 0, 'brpoplpush rpoplpush sortstore'],
    [2, 1, 'bitop smove'],
    [2, 2, 'blmove lmove zrangestore'],
  ].flatMap(([keys, args, names]) =>
    String(names)
      .split(' ')
      .map((name) => [name, [Number(keys), Number(args)]] as const),
  ),
)

/** How a command is done; undefined if it cannot be. */
function operationOf(command: CollectionCommand | null): CollectionOperation | undefined {
  if (command === null) return undefined
  const [keys, args] = MIN.get(command.name) ?? [1, 0]
  const isWhole = 1 + command.others.length >= keys && command.args.length >= args
  return isWhole ? OPERATIONS.get(command.name) : undefined
}

/** Whether the payload of a command, `bytes[start, end)`, can be applied. */
export function isCollectionCommand(bytes: Uint8Array, start: number, end: number): boolean {
  return operationOf(readCollectionCommand(bytes, start, end)) !== undefined
}

/** How many of its first keys the command may change. */
export function writtenKeys({ name }: CollectionCommand): number {
  return (OPERATIONS.get(name) as CollectionOperation).writes
}

/** Does a command, and writes the reply that Redis would send. */
export function applyCollection(table: Table, item: Item, result: ResultBuffer): ResultOutcome {
  const { bytes, keyStart, keyEnd, end } = item
  const command = readCollectionCommand(bytes, keyEnd, end)
  const operation = operationOf(command)
  if (command === null || operation === undefined) return writeOutcome(ResultOutcome.invalid, result)
  scratch.clear()
  const keys = [bytes.subarray(keyStart, keyEnd), ...command.others]
  const pages = table.collections as Pages
  const context = new CommandContext(table, pages, command, keys, reply)
  // The command may find an error, or read the time, after its first change.
  if (operation.writes === 0) run(operation, context, command.version)
  else table.attempt(() => run(operation, context, command.version))
  meter.releaseScratch()
  if (context.lacksTime) return writeOutcome(ResultOutcome.noTime, result)
  result.u8(ResultOutcome.done)
  result.bytes(reply.written)
  return ResultOutcome.done
}

/** Returns whether the command succeeded; otherwise the reply is its error. */
function run(operation: CollectionOperation, context: CommandContext, version: 2 | 3): boolean {
  reply.begin(version)
  try {
    operation.run(context)
    return true
  } catch (error) {
    if (!(error instanceof ReplyError)) throw error
    reply.begin(version)
    reply.error(error.message)
    return false
  }
}
