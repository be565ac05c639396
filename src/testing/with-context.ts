import { assertNames } from '../consensus/execution/arguments.ts'
import { EpaxosError, ErrorCode } from '../core/base/errors.ts'
import { inContext } from '../store/json/context.ts'

/** What the functions of the same names return. One that is omitted throws, as it does outside a command. */
export interface CallContext {
  /** In ms since 1970. With 0, it throws as on a replica that does not know the agreed time. */
  readonly agreedTime?: number | undefined
  readonly machineVersion?: number | undefined
}

/**
 * Calls `run`, in which a unit test may call the functions of JSON commands directly, and returns its result. The
 * context ends when `run` returns, so it does not outlast an `await`. Throws an `EpaxosError` with code `configuration`
 * for an invalid context.
 */
export function withContext<Result>(context: CallContext, run: () => Result): Result {
  assertNames('withContext', context, ['agreedTime', 'machineVersion'], ErrorCode.configuration)
  for (const [name, value = 0] of Object.entries(context)) {
    if (Number.isSafeInteger(value) && value >= 0) continue
    throw new EpaxosError(ErrorCode.configuration, `invalid ${name}: must be a non-negative integer, got ${value}`)
  }
  const { agreedTime, machineVersion = null } = context
  return inContext(agreedTime === undefined ? null : () => agreedTime, machineVersion, run)
}
