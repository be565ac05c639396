/** The type check fails, and names the path, if a field of the core can be written through a `CoreHandle`. */
import type { CoreHandle } from '../../../src/core/protocol/handle.ts'

type IsSame<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false

/** The paths of the writable fields, sets and maps, also in results. Typed arrays have no read-only type. */
type Writable<T, Path extends string> = T extends ArrayBufferView | Error | string | number | boolean
  ? never
  : T extends Set<unknown> | Map<unknown, unknown>
    ? Path
    : T extends (...args: never[]) => infer Result
      ? Writable<Result, `${Path}()`>
      : T extends Iterable<infer Element>
        ? Writable<Element, `${Path}[]`>
        : { [Name in keyof T & string]: WritableField<T, Name, `${Path}.${Name}`> }[keyof T & string]

type WritableField<T, Name extends keyof T, Path extends string> = T[Name] extends (...args: never[]) => unknown
  ? Writable<T[Name], Path>
  : IsSame<Pick<T, Name>, Readonly<Pick<T, Name>>> extends true
    ? Writable<T[Name], Path>
    : Path

type None<Paths extends never> = Paths

export type NothingIsWritable = None<Writable<CoreHandle, 'core'>>
