import {
  type CommandResult,
  isFailure,
  ResultOutcome,
  readResult,
  readTransactionResult,
} from '../../../src/store/encoding/command-results.ts'
import {
  deleteCommand,
  getCommand,
  putCommand,
  sequenceCommand,
  transactionCommand,
} from '../../../src/store/encoding/commands.ts'
import { appendCommand } from '../../support/store/data-commands.ts'

export type Json = null | boolean | number | string | readonly Json[] | { readonly [name: string]: Json }

/** One step of a transaction: reads a key (null if it is absent), writes it, or appends to its list. */
export type Step = readonly [kind: 'r' | 'w' | 'append', key: Json, value: Json]

/** One line of JSON, in either direction: https://github.com/jepsen-io/maelstrom/blob/main/doc/protocol.md */
export interface Message {
  readonly src: string
  readonly dest: string
  readonly body: Body
}

export interface Body {
  readonly type: string
  readonly msg_id?: number
  readonly in_reply_to?: number
  readonly [name: string]: Json | undefined
}

/** The error codes of Maelstrom that our nodes send. */
export const MaelstromCode = {
  /** The request may have been applied, or may still be. This is the only code here with an unknown outcome. */
  timeout: 0,
  notSupported: 10,
  temporarilyUnavailable: 11,
  malformedRequest: 12,
  abort: 14,
  keyDoesNotExist: 20,
  preconditionFailed: 22,
} as const
export type MaelstromCode = (typeof MaelstromCode)[keyof typeof MaelstromCode]

export class MaelstromError extends Error {
  readonly code: MaelstromCode

  constructor(code: MaelstromCode, text: string) {
    super(text)
    this.code = code
  }
}

/** Null for a line that is not a message. */
export function parseMessage(line: string): Message | null {
  let message: Partial<Message> | null
  try {
    message = JSON.parse(line) as Partial<Message> | null
  } catch {
    return null
  }
  const { src, dest, body } = message ?? {}
  const fits = typeof src === 'string' && typeof dest === 'string' && typeof body?.type === 'string'
  return fits ? { src, dest, body } : null
}

/** A client request: a state machine command, and the conversion of its result to the response. */
export interface Request {
  readonly command: Uint8Array
  /** Throws a {@link MaelstromError} if the response is an error. */
  toResponse(result: Uint8Array): Body
}

const decoder = new TextDecoder()

/** Writing deeper values as JSON could overflow the stack. */
const MAX_DEPTH = 32

/**
 * The requests of the workloads `lin-kv` (read, write, cas), `txn-rw-register` and `txn-list-append` (txn). Keys and
 * values are stored as JSON text.
 * @throws MaelstromError for any other request, EpaxosError for one that the machine would refuse
 */
export function requestOf(body: Body): Request {
  if (!isShallow(body, MAX_DEPTH)) throw malformed('value is nested too deeply')
  switch (body.type) {
    case 'read':
      return read(textOf(body, 'key'))
    case 'write':
      return {
        command: putCommand(textOf(body, 'key'), textOf(body, 'value')),
        toResponse: () => ({ type: 'write_ok' }),
      }
    case 'cas':
      return compareAndSet(body)
    case 'txn':
      return transaction(body)
  }
  throw new MaelstromError(MaelstromCode.notSupported, `unknown request type: ${body.type}`)
}

function read(key: string): Request {
  return {
    command: getCommand(key),
    toResponse: (result) => {
      const { outcome, value } = readResult(result)
      if (outcome === ResultOutcome.absent) throw noKey(key)
      return { type: 'read_ok', value: JSON.parse(decoder.decode(value)) as Json }
    },
  }
}

/** Uses a transaction, so that an absent key and a key with another value give different responses. */
function compareAndSet(body: Body): Request {
  const key = textOf(body, 'key')
  const [from, to] = [textOf(body, 'from'), textOf(body, 'to')]
  if (body.create_if_not_exists === true) {
    throw new MaelstromError(MaelstromCode.notSupported, 'cas creates no keys')
  }
  return {
    command: transactionCommand({
      if: [{ key, equals: from }],
      then: [{ put: key, value: to }],
      else: [{ get: key }],
    }),
    toResponse: (result) => {
      const { succeeded, results } = readTransactionResult(result)
      if (succeeded) return { type: 'cas_ok' }
      if (results[0]?.outcome === ResultOutcome.absent) throw noKey(key)
      const found = decoder.decode(results[0]?.value)
      throw new MaelstromError(MaelstromCode.preconditionFailed, `expected ${from}, but had ${found}`)
    },
  }
}

/**
 * Runs all steps atomically; each sees the previous ones. A list is stored under a separate name next to its key, with
 * a comma after each value, so that appending does not need to read it.
 */
function transaction({ txn }: Body): Request {
  if (!Array.isArray(txn) || !txn.every(isStep)) {
    throw malformed('a transaction is an array of ["r" | "w" | "append", key, value]')
  }
  const steps = txn as readonly Step[]
  const listOf = (key: Json) => `list ${JSON.stringify(key)}`
  const operations = steps.flatMap(([kind, key, value]) => {
    const [name, list] = [JSON.stringify(key), listOf(key)]
    if (kind === 'r') return [getCommand(name), getCommand(list)]
    if (kind === 'w') return [putCommand(name, JSON.stringify(value)), deleteCommand(list)]
    return [deleteCommand(name), appendCommand(list, `${JSON.stringify(value)},`)]
  })
  const isAppend = (operation: number) => operation % 2 === 1 && steps[operation >> 1]?.[0] === 'append'
  const appended = steps.filter(([kind]) => kind === 'append')
  return {
    command: sequenceCommand(
      operations,
      appended.map(([, key]) => ({ key: JSON.stringify(key), absent: true })),
    ),
    toResponse: (bytes) => {
      const { outcome, succeeded, results } = readTransactionResult(bytes)
      if (!succeeded) {
        const why =
          outcome === ResultOutcome.unmet
            ? 'cannot append to a value that is not a list'
            : 'transaction reads or writes too much'
        throw new MaelstromError(MaelstromCode.abort, why)
      }
      if (results.some(({ outcome, value }, at) => isFailure(outcome) || (isAppend(at) && value[0] === ERROR_REPLY))) {
        throw new MaelstromError(MaelstromCode.timeout, 'a list is too long: some steps were applied')
      }
      const read = ([kind, key, value]: Step, i: number): Step => {
        return [kind, key, kind === 'r' ? valueIn(results[2 * i], results[2 * i + 1]) : value]
      }
      return { type: 'txn_ok', txn: steps.map(read) }
    },
  }
}

function isShallow(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null) return true
  return depth > 0 && Object.values(value).every((inner) => isShallow(inner, depth - 1))
}

function isStep(step: Json): boolean {
  return Array.isArray(step) && step.length === 3 && ['r', 'w', 'append'].includes(step[0] as string)
}

/** Only one of the two results, for the key and for its list, has a value. */
function valueIn(own: CommandResult | undefined, list: CommandResult | undefined): Json {
  if (own?.outcome === ResultOutcome.done) return JSON.parse(decoder.decode(own.value)) as Json
  return list?.outcome === ResultOutcome.done ? JSON.parse(`[${decoder.decode(list.value).slice(0, -1)}]`) : null
}

function textOf(body: Body, name: string): string {
  const value = body[name]
  if (value === undefined) throw malformed(`${name} is missing`)
  return JSON.stringify(value)
}

function noKey(key: string): MaelstromError {
  return new MaelstromError(MaelstromCode.keyDoesNotExist, `no key ${key}`)
}

export function malformed(text: string): MaelstromError {
  return new MaelstromError(MaelstromCode.malformedRequest, text)
}

/** The first byte of a RESP error. */
const ERROR_REPLY = 0x2d
