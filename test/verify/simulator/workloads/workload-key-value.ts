import { KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { ResultOutcome, readResult, readTransactionResult } from '../../../../src/store/encoding/command-results.ts'
import {
  type Condition,
  compareAndSetCommand,
  deleteCommand,
  getCommand,
  incrementCommand,
  type Operation,
  putCommand,
  type Transaction,
  transactionCommand,
} from '../../../../src/store/encoding/commands.ts'
import { Random } from '../../../support/random.ts'
import type { KeyOptions } from '../options.ts'
import { keyValueModel } from './key-value-model.ts'
import type { ClientInput, Pool, Workload } from './workload.ts'

/** An operation of the machine, with keys and values as strings. */
type StringOperation =
  | { readonly put: string; readonly value: string }
  | { readonly get: string }
  | { readonly delete: string }
  | { readonly increment: string; readonly by: number }

export type KeyValueInput =
  | { readonly f: 'operation'; readonly operation: StringOperation }
  | { readonly f: 'cas'; readonly key: string; readonly from: string | null; readonly to: string }
  | { readonly f: 'transaction'; readonly transaction: Transaction }

export type KeyValueClientInput = ClientInput & KeyValueInput

const decoder = new TextDecoder()

/** Everything that the key-value store can do, on registers and counters alike. */
export function keyValueWorkload({ reads, transactions }: KeyOptions): Workload<KeyValueClientInput> {
  /** What was last put anywhere: a guess for conditions. */
  const lastValues = new Map<string, string>()
  const seeds = new Random(1)
  return {
    machine: () => new KeyValueStore({}, () => seeds.next()),
    isMetered: true,
    draw: (random, pool, unique) => {
      const input = drawInput(random, pool, unique, { reads, transactions, lastValues })
      return { ...input, pool: pool.name, text: JSON.stringify(input) }
    },
    command,
    marker: getCommand,
    output,
    readAll: ({ name, keys }) =>
      keys.map((key) => ({ f: 'operation', operation: { get: key }, pool: name, text: `get ${key}` })),
    model: keyValueModel,
  }
}

interface DrawContext {
  readonly reads: number
  readonly transactions: number
  readonly lastValues: Map<string, string>
}

function drawInput(random: Random, pool: Pool, unique: string, drawing: DrawContext): KeyValueInput {
  const { lastValues } = drawing
  const key = random.pick(pool.keys)
  if (random.chance(drawing.transactions))
    return { f: 'transaction', transaction: drawTransaction(random, pool, unique, lastValues) }
  if (random.chance(drawing.reads)) return { f: 'operation', operation: { get: key } }
  const choice = random.next()
  if (choice < 0.2) {
    const from = random.chance(0.8) ? (lastValues.get(key) ?? null) : null
    lastValues.set(key, unique)
    return { f: 'cas', key, from, to: unique }
  }
  return { f: 'operation', operation: drawUpdate(random, key, unique, lastValues) }
}

function drawUpdate(random: Random, key: string, unique: string, lastValues: Map<string, string>): StringOperation {
  const choice = random.next()
  if (choice < 0.45) return { increment: key, by: 1 + random.below(3) }
  if (choice < 0.6) return { delete: key }
  // Other clients use numbers as counters.
  const value = random.chance(0.4) ? String(random.below(100)) : unique
  lastValues.set(key, value)
  return { put: key, value }
}

function drawTransaction(random: Random, { keys }: Pool, unique: string, lastValues: Map<string, string>): Transaction {
  const draw = <T>(max: number, one: () => T): T[] => Array.from({ length: random.below(max + 1) }, one)
  const operation = (): Operation => {
    const key = random.pick(keys)
    return random.chance(0.4) ? { get: key } : drawUpdate(random, key, unique, lastValues)
  }
  const condition = (): Condition => {
    const key = random.pick(keys)
    const lastValue = lastValues.get(key)
    if (lastValue !== undefined && random.chance(0.5)) return { key, equals: lastValue }
    return random.chance(0.5) ? { key, absent: true } : { key, present: true }
  }
  return { if: draw(2, condition), then: draw(3, operation), else: draw(2, operation) }
}

function command(input: KeyValueInput): Uint8Array {
  if (input.f === 'cas') return compareAndSetCommand(input.key, input.from, input.to)
  if (input.f === 'transaction') return transactionCommand(input.transaction)
  const { operation } = input
  if ('put' in operation) return putCommand(operation.put, operation.value)
  if ('get' in operation) return getCommand(operation.get)
  if ('delete' in operation) return deleteCommand(operation.delete)
  return incrementCommand(operation.increment, operation.by)
}

function output(input: KeyValueInput, result: Uint8Array): string {
  if (input.f !== 'transaction') return resultText(readResult(result))
  const { outcome, succeeded, results, failedAt } = readTransactionResult(result)
  if (outcome !== ResultOutcome.done) return `failed ${outcome} at ${failedAt}`
  return `${succeeded ? 'then' : 'else'} ${results.map(resultText).join(' ')}`
}

function resultText({ outcome, value }: { readonly outcome: ResultOutcome; readonly value: Uint8Array }): string {
  return `${outcome}:${decoder.decode(value)}`
}
