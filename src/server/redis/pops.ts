import { latin1, readU16 } from '../../consensus/execution/bytes.ts'
import { type CollectionCommand, collectionCommand, readCollectionCommand } from '../../store/collection-command.ts'
import { shown } from '../../store/collections/command-context.ts'
import { ResultOutcome } from '../../store/command-results.ts'
import { ITEM_HEADER_BYTES, MAX_VALUE_BYTES } from '../../store/commands.ts'
import { textsOf } from './reply.ts'

interface Pop {
  /** The command that puts the elements back; null if an argument names the end of the list. */
  readonly inverse: 'lpush' | 'rpush' | 'zadd' | null
  /** The reply begins with the key that had the elements. */
  readonly namesKey: boolean
}

const POPS: ReadonlyMap<string, Pop> = new Map<string, Pop>([
  ['lpop', { inverse: 'lpush', namesKey: false }],
  ['rpop', { inverse: 'rpush', namesKey: false }],
  ['blpop', { inverse: 'lpush', namesKey: true }],
  ['brpop', { inverse: 'rpush', namesKey: true }],
  ['lmpop', { inverse: null, namesKey: true }],
  ['blmpop', { inverse: null, namesKey: true }],
  ['zpopmin', { inverse: 'zadd', namesKey: false }],
  ['zpopmax', { inverse: 'zadd', namesKey: false }],
  ['bzpopmin', { inverse: 'zadd', namesKey: true }],
  ['bzpopmax', { inverse: 'zadd', namesKey: true }],
  ['zmpop', { inverse: 'zadd', namesKey: true }],
  ['bzmpop', { inverse: 'zadd', namesKey: true }],
])

/** Whether the command removes elements of a list or sorted set that afterwards exist only in its reply. */
export function isPop(name: string): boolean {
  return POPS.has(name)
}

/**
 * The store commands that put back what a pop has removed, in the order in which they must be applied.
 *
 * @param pop a collection command for which {@link isPop} holds
 * @param result its result; the commands do not share its memory
 */
export function inverseOf(pop: Uint8Array, result: Uint8Array): Uint8Array[] {
  const texts = result[0] === ResultOutcome.done ? textsOf(result.subarray(1)) : []
  if (texts.length === 0) return []
  const keyEnd = ITEM_HEADER_BYTES + readU16(pop, 2)
  const { name, others, args } = readCollectionCommand(pop, keyEnd, pop.length) as CollectionCommand
  const { inverse, namesKey } = POPS.get(name) as Pop
  const keys = [pop.subarray(ITEM_HEADER_BYTES, keyEnd), ...others]
  const named = namesKey ? texts.shift() : undefined
  const key = keys.find((one) => named?.equals(shown(one)) ?? true) as Uint8Array
  const push = inverse ?? (args.some((arg) => latin1(arg).toUpperCase() === 'LEFT') ? 'lpush' : 'rpush')
  // The last element that was popped is pushed first. Reversing also puts each score before its member, as ZADD wants.
  texts.reverse()
  if (push !== 'zadd') return inChunks(texts, 1).map((chunk) => collectionCommand(push, [key], chunk))
  // A member that was added again in the meantime keeps its newer score.
  return inChunks(texts, 2).map((chunk) => collectionCommand(push, [key], ['NX', ...chunk]))
}

/** Splits after a multiple of `stride` texts: a single command for the largest reply would not fit into a group. */
function inChunks(texts: readonly Buffer[], stride: number): Buffer[][] {
  const chunks: Buffer[][] = []
  let bytes = Number.POSITIVE_INFINITY
  for (const [at, text] of texts.entries()) {
    if (bytes >= MAX_VALUE_BYTES / 2 && at % stride === 0) {
      chunks.push([])
      bytes = 0
    }
    chunks.at(-1)?.push(text)
    bytes += 4 + text.length
  }
  return chunks
}
