import { Hash, List, MemberSet, SortedSet, Stream } from '../../client/calls/collections.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { type HttpCall, read, readArguments, submit } from './key-routes.ts'
import { type CollectionTarget, checkNoRead, consistencyOf, malformed } from './request.ts'

/** The client library's class for each path, and the method that a `GET` calls. */
const COLLECTIONS = {
  list: [List, 'range'],
  hash: [Hash, 'entries'],
  set: [MemberSet, 'values'],
  'sorted-set': [SortedSet, 'range'],
  stream: [Stream, 'entries'],
} as const

/** This is removed from the library's error messages, because JSON cannot carry bytes. */
const OR_BYTES = ' or a Uint8Array'

type Methods = Readonly<Record<string, (...args: unknown[]) => Promise<unknown>>>

/** Calls a collection method of the client library; the body holds the arguments. */
export function callCollection({ type, key, method }: CollectionTarget, call: HttpCall): void {
  const { reply, head } = call
  const [Type, contents] = COLLECTIONS[type]
  const methods = Object.getOwnPropertyNames(Type.prototype).filter((name) => name !== 'constructor')
  if (method !== null && !methods.includes(method)) {
    throw new EpaxosError(
      ErrorCode.notFound,
      `path not found: the method after the key must be one of ${methods.join(', ')}`,
    )
  }
  // If the replica refuses a command, the HTTP response has been sent and this promise never settles.
  const execute = (command: Uint8Array, options?: { readonly reads?: boolean }) =>
    new Promise<Uint8Array>((resolve) => {
      const done = (bytes: Uint8Array) => resolve(Uint8Array.from(bytes))
      if (options?.reads) return read(command, consistencyOf(head.query), call, done)
      checkNoRead(head.query)
      submit(command, call, done)
    })
  const collection = new Type({ execute }, key) as unknown as Methods
  const run = async (args: unknown[]) => {
    try {
      reply.json(jsonOf(await collection[method ?? contents]?.(...args)))
    } catch (error) {
      if (!(error instanceof EpaxosError)) reply.fail(malformed(`invalid arguments for ${method}`))
      else if (error instanceof CommandError && error.outcome === 'unknown')
        reply.unknown(error.code, error.message, { removed64: error.cause && jsonOf(error.cause) })
      else reply.refuse(error.code, error.message.replace(OR_BYTES, ''))
    }
  }
  if (method === null) void run([])
  else readArguments(call, run)
}

/** Converts what JSON cannot represent: maps, sets, bytes and infinite scores. */
export function jsonOf(result: unknown): unknown {
  if (result instanceof Map) return Object.fromEntries(result)
  if (result instanceof Set) return [...result]
  if (result instanceof Uint8Array) return Buffer.from(result).toString('base64')
  if (Array.isArray(result)) return result.map(jsonOf)
  if (typeof result === 'number' && !Number.isFinite(result)) return result > 0 ? 'inf' : '-inf'
  return result ?? null
}
