/** Which responses count for the fast path of a thrifty instance, which asks only a chosen quorum (protocol.md §12). */
import type { Vector } from '../engine/engine.ts'
import type { PreAccepting } from './attempt.ts'
import type { Context } from './context.ts'
import { equal } from './executed.ts'
import { Phase, type PreAcceptOk } from './messages.ts'

/**
 * Whether a response is ok, and has the same dependencies as the first ok response of a peer. Those of the coordinator
 * need not be the same: they may be a subset.
 */
export function agreesWithChosen(
  context: Context,
  attempt: PreAccepting,
  from: number,
  { ok, deps }: Pick<PreAcceptOk, 'ok' | 'deps'>,
): boolean {
  if (from === context.id || !ok) return ok
  attempt.agreed ??= deps
  return equal(deps, attempt.agreed)
}

/**
 * Whether this replica has voted for every instance that it adds to the initial dependencies. Only then is its
 * response ok. A pre-accept that was not ok is no vote.
 *
 * Safety does not depend on this, since an extra dependency is harmless. It prevents a cycle of recoveries that wait
 * for each other, in which each instance depends on the previous one so that no Waiting ends a wait.
 */
export function knowsAll(context: Context, initDeps: Vector, deps: Vector): boolean {
  for (let row = 0; row < deps.length; row++) {
    // Committed instances have been voted for, and there may be many of them, so they are skipped.
    const known = Math.max(initDeps[row] as number, context.row(row).committedPrefix)
    for (let slot = deps[row] as number; slot > known; slot--) {
      const added = context.find(row, slot)
      if (added === undefined || added.phase === Phase.none) return false
      if (added.phase === Phase.preAccepted && !added.ok) return false
    }
  }
  return true
}
