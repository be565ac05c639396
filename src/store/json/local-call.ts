import type { Abortable } from '../../consensus/base/abort.ts'
import { assertNames } from '../../consensus/execution/arguments.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { Call } from '../encoding/calls.ts'
import { jsonCall } from './call.ts'

/** The options of a read-only call that one replica serves from its own state, without contacting another. */
export interface LocalCallOptions extends Abortable {
  /**
   * - `min` (default): waits until the replica has the writes to the command's keys that `token` covers.
   * - `stale`: reads the current state, which may lack acknowledged writes.
   */
  readonly consistency?: 'min' | 'stale'
  /** For `min`: the `token` of any client or replica. Defaults to that of the caller. */
  readonly token?: string
  /** Instead of both: see `ReadOptions.maxAgeMs`. If the replica is not that current, the call is linearizable. */
  readonly maxAgeMs?: number
}

/** Builds a local call, and completes its options. Throws an `EpaxosError` with code `bad_command`. */
export function localCall<Result>(
  name: string,
  args: readonly unknown[],
  options: LocalCallOptions,
): Call<Result> & { readonly read: LocalCallOptions } {
  assertNames('a local call', options, ['consistency', 'token', 'maxAgeMs', 'signal'])
  const { consistency = 'min' } = options
  if (consistency !== 'min' && consistency !== 'stale')
    throw new EpaxosError(ErrorCode.badCommand, `invalid consistency: must be min or stale, got ${consistency}`)
  if (!Array.isArray(args))
    throw new EpaxosError(ErrorCode.badCommand, `invalid arguments: must be an array, got ${typeof args}`)
  return {
    ...jsonCall<Result>(name, args),
    read: options.maxAgeMs === undefined ? { ...options, consistency } : options,
  }
}
