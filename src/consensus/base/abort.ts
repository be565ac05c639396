import { CommandError, ErrorCode, type Outcome } from '../../core/base/errors.ts'

/** The option with which a single call can be aborted. */
export interface Abortable {
  /** Aborts the call, as described for `withSignal` of a client or a replica. */
  readonly signal?: AbortSignal | undefined
}

/**
 * The signals that abort a call. They are not merged with `AbortSignal.any`, whose result would not check the clock as
 * the signal of a lock does.
 */
export type Signals = readonly AbortSignal[]

export const NO_SIGNALS: Signals = []

/** Adds a signal. Throws a `CommandError` with code `bad_command` if it is none. */
export function including(signals: Signals, signal: AbortSignal): Signals {
  if (typeof signal?.addEventListener === 'function' && 'aborted' in signal) return [...signals, signal]
  const got = signal === null ? 'null' : typeof signal
  throw new CommandError(ErrorCode.badCommand, 'refused', `invalid signal: must be an AbortSignal, got ${got}`)
}

/** Moves the option `signal` to `signals`. Options that are no object are returned for their own check to reject. */
export function takeSignal<Options extends Abortable>(
  options: Options,
  signals: Signals,
): [Omit<Options, 'signal'>, Signals] {
  if (typeof options !== 'object' || options === null || !('signal' in options)) return [options, signals]
  const { signal, ...others } = options
  return [others, signal === undefined ? signals : including(signals, signal)]
}

export function abortedBy(signal: AbortSignal, outcome: Outcome): CommandError {
  const message = outcome === 'refused' ? 'the call was aborted' : 'the call was aborted after its write was sent'
  return new CommandError(ErrorCode.aborted, outcome, message, { cause: signal.reason })
}

export function firstAborted(signals: Signals): AbortSignal | undefined {
  return signals.find((signal) => signal.aborted)
}

type Action = (signal: AbortSignal) => void

/**
 * The actions of each signal, with the number of their registrations. A signal has one listener however many calls use
 * it, because Node warns of a leak at the eleventh.
 */
const actionsOf = new WeakMap<AbortSignal, Map<Action, number>>()

function runActions(this: AbortSignal): void {
  for (const action of actionsOf.get(this)?.keys() ?? []) action(this)
}

/**
 * Calls `action` when one of the signals aborts: once per signal, however often it is registered. Returns an idempotent
 * function that ends this registration.
 */
export function onAbort(signals: Signals, action: Action): () => void {
  let registered = signals
  for (const signal of signals) count(signal, action, 1)
  return () => {
    for (const signal of registered) count(signal, action, -1)
    registered = NO_SIGNALS
  }
}

function count(signal: AbortSignal, action: Action, change: 1 | -1): void {
  const actions = actionsOf.get(signal) ?? new Map<Action, number>()
  actionsOf.set(signal, actions)
  if (actions.size === 0) signal.addEventListener('abort', runActions)
  const registrations = (actions.get(action) ?? 0) + change
  if (registrations > 0) actions.set(action, registrations)
  else actions.delete(action)
  if (actions.size === 0) signal.removeEventListener('abort', runActions)
}
