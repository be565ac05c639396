import { latin1, readU16 } from '../../../core/base/bytes.ts'
import { LATEST_FORMAT } from '../../../store/base/format.ts'
import { readDataCommand } from '../../../store/commands/decoding.ts'
import { shown } from '../../../store/commands/handler/command-context.ts'
import type { DataCommand, Pop } from '../../../store/commands/handler/definition.ts'
import { itemsOf, keysOf as keysOfItem } from '../../../store/commands/operations.ts'
import { ResultOutcome, readResult, readTransactionResult } from '../../../store/encoding/command-results.ts'
import { branchCommand, ITEM_HEADER_BYTES, isList, MAX_VALUE_BYTES } from '../../../store/encoding/commands.ts'
import { dataCommand } from '../../../store/encoding/data-command.ts'
import { textsOf } from '../resp/reply-texts.ts'

/**
 * The store commands that put back what a pop has removed, in the order in which they must be applied.
 *
 * @param pop a data command whose definition has `pops`
 * @param result its result; the commands do not share its memory
 * @param expiryMs the expiry time that its key had, in ms since 1970; 0 for none
 */
export function inverseOf(pop: Uint8Array, result: Uint8Array, expiryMs: number): Uint8Array[] {
  const texts = result[0] === ResultOutcome.done ? textsOf(result.subarray(1)) : []
  if (texts.length === 0) return []
  const { definition, keys, args } = decode(pop)
  const { from, namesKey } = definition.pops as Pop
  const named = namesKey ? texts.shift() : undefined
  const key = keys.find((one) => named?.equals(shown(one)) ?? true) as Uint8Array
  const isLeft = from === 'argument' ? args.some((arg) => latin1(arg).toUpperCase() === 'LEFT') : from === 'LEFT'
  const push = isLeft ? 'lpush' : 'rpush'
  // The last element that was popped is pushed first. Reversing also puts each score before its member, as ZADD wants.
  texts.reverse()
  // A member that was added again in the meantime keeps its newer score.
  const adds =
    from === 'scores'
      ? inChunks(texts, 2).map((chunk) => dataCommand('zadd', [key], ['NX', ...chunk]))
      : inChunks(texts, 1).map((chunk) => dataCommand(push, [key], chunk))
  if (expiryMs === 0) return adds
  // A key that exists keeps its own TTL: the elements of others must not expire by that of an earlier key.
  const expire = dataCommand('pexpireat', [key], [String(expiryMs)])
  return adds.map((add) => branchCommand({ key, absent: true }, [add, expire], [add]))
}

/** Whether the result of a command from {@link inverseOf} says that its elements were not added. */
export function hasFailed(command: Uint8Array, result: Uint8Array): boolean {
  const added = isList(command[0] as number) ? readTransactionResult(result).results[0] : readResult(result)
  return added?.outcome !== ResultOutcome.done || latin1(added.value, 0, 1) === '-'
}

/** The keys of a pop or of its inverse, as clients name them. */
export function keysOf(command: Uint8Array): string[] {
  return [...itemsOf(command, 0, command.length)]
    .flatMap(keysOfItem)
    .map(({ key }) => Buffer.from(shown(key)).toString())
}

function decode(command: Uint8Array): DataCommand {
  const keyEnd = ITEM_HEADER_BYTES + readU16(command, 2)
  return readDataCommand(command, ITEM_HEADER_BYTES, keyEnd, command.length, LATEST_FORMAT) as DataCommand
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
