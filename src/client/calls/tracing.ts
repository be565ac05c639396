import type { Bytes } from '../../store/encoding/commands.ts'

/**
 * A message of the tracing channel `epaxos:call`: one call of a client, from its start until its promise settles. All
 * events of a call get the same object, to which the channel adds `result` or `error`.
 */
export interface CallTrace {
  /** The method of the client, such as `put`; for a collection or a feed, the Redis command, such as `rpush`. */
  readonly method: string
  /** The key, or the name of the lock, limit, timer or JSON command. Undefined unless the call has one as a string. */
  readonly key: string | undefined
  readonly result?: unknown
  readonly error?: unknown
}

/** Undefined in a browser. */
const channel = globalThis.process
  ?.getBuiltinModule?.('node:diagnostics_channel')
  ?.tracingChannel<object>('epaxos:call')

/** Makes a call, and publishes it if the channel has a subscriber. */
export function traced<Result>(method: string, key: Bytes | undefined, call: () => Promise<Result>): Promise<Result> {
  if (!channel?.hasSubscribers) return call()
  const trace: CallTrace = { method, key: typeof key === 'string' ? key : undefined }
  return channel.tracePromise(call, trace) as Promise<Result>
}

/** Replaces methods of a class, which return promises, with ones that are {@link traced} on some of its instances. */
export function traceMethods<Self>(
  prototype: Self,
  names: readonly (keyof Self & string)[],
  isTraced: (self: Self) => boolean,
): void {
  for (const name of names) {
    const method = prototype[name] as (this: Self, ...args: Bytes[]) => Promise<unknown>
    prototype[name] = function (this: Self, ...args: Bytes[]) {
      if (!channel?.hasSubscribers || !isTraced(this)) return method.apply(this, args)
      return traced(name, args[0], () => method.apply(this, args))
    } as Self[typeof name]
  }
}
