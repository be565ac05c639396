import { isOutOfMemory } from '../../core/base/errors.ts'

/** The classes of the errors that `isOutOfMemory` accepts. */
const CLASSES = ['Error', 'RangeError'] as const

/**
 * Calls `run`, which must have no side effects, and returns whether it throws an error that looks like a lack of memory
 * but was constructed by its own code.
 *
 * `throw new RangeError(argument)` gives a client control over the whole message, so a client could imitate a stack
 * overflow and stop every replica. No property tells the imitation from the real error. But V8 and Node.js do not call
 * the global constructors, so this function observes those while `run` executes.
 */
export function imitatesOutOfMemory(run: () => unknown): boolean {
  const constructed = new Set<unknown>()
  const construct = (target: ErrorConstructor, args: unknown[]): Error => {
    const error = Reflect.construct(target, args)
    constructed.add(error)
    return error
  }
  const observer: ProxyHandler<ErrorConstructor> = { construct, apply: (target, _, args) => construct(target, args) }
  const originals = CLASSES.map((name) => [name, globalThis[name]] as const)
  try {
    for (const [name, original] of originals) Reflect.set(globalThis, name, new Proxy(original, observer))
    run()
    return false
  } catch (error) {
    return constructed.has(error) && isOutOfMemory(error)
  } finally {
    for (const [name, original] of originals) Reflect.set(globalThis, name, original)
  }
}
