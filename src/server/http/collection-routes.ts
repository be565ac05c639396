import { Hash, List, MemberSet, SortedSet, Stream } from '../../client/collections.ts'
import { CommandError, EpaxosError, ErrorCode } from '../../consensus/errors.ts'
import { type Call, read, readArguments, submit } from './key-routes.ts'
import { type CollectionTarget, checkNoRead, consistencyOf, malformed } from './request.ts'

/** The class of the library for each path, and its method that a `GET` calls. */
const COLLECTIONS = {
  list: [List, 'range'],
  hash: [Hash, 'entries'],
  set: [MemberSet, 'values'],
  'sorted-set': [SortedSet, 'range'],
  stream: [Stream, 'entries'],
} as const

/** What the library takes besides strings. JSON has none. */
const OR_BYTES = ' or a Uint8Array'

type Methods = Readonly<Record<string, (...args: unknown[]) => Promise<unknown>>>

/** Calls a method of a collection, as the library has it; the body has its arguments. */
export function callCollection({ type, key, method }: CollectionTarget, call: Call): void {
  const { reply, head } = call
  const [Type, contents] = COLLECTIONS[type]
  const methods = Object.getOwnPropertyNames(Type.prototype).filter((name) => name !== 'constructor')
  if (method !== null && !methods.includes(method)) {
    throw new EpaxosError(
      ErrorCode.notFound,
      `path not found: the method after the key must be one of ${methods.join(', ')}`,
    )
  }
  let hasWritten = false
  // Where the replica refuses a command, it has answered the request: the promise stays open.
  const execute = (command: Uint8Array, options?: { readonly reads?: boolean }) =>
    new Promise<Uint8Array>((resolve) => {
      if (options?.reads)
        return read(command, consistencyOf(head.query), call, (bytes) => resolve(Uint8Array.from(bytes)))
      checkNoRead(head.query)
      submit(command, call, (bytes) => {
        hasWritten = true
        resolve(Uint8Array.from(bytes))
      })
    })
  const collection = new Type({ execute }, key) as unknown as Methods
  const run = async (args: unknown[]) => {
    try {
      reply.json(jsonOf(await collection[method ?? contents]?.(...args)))
    } catch (error) {
      if (!(error instanceof EpaxosError)) reply.fail(malformed(`invalid arguments for ${method}`))
      // It has taken an element that is no UTF-8.
      else if (hasWritten && !(error instanceof CommandError)) reply.unknown(error.code, error.message)
      else if (!error.message.includes(OR_BYTES)) reply.fail(error)
      else reply.fail(new EpaxosError(error.code, error.message.replace(OR_BYTES, '')))
    }
  }
  if (method === null) void run([])
  else readArguments(call, run)
}

/** JSON has neither maps, nor sets, nor infinite scores. */
function jsonOf(answer: unknown): unknown {
  if (answer instanceof Map) return Object.fromEntries(answer)
  if (answer instanceof Set) return [...answer]
  if (Array.isArray(answer)) return answer.map(jsonOf)
  if (typeof answer === 'number' && !Number.isFinite(answer)) return answer > 0 ? 'inf' : '-inf'
  return answer ?? null
}
