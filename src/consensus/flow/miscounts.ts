/** The code of the process warning that {@link less} emits. */
export const MISCOUNT = 'EPAXOS_MISCOUNT'

const reported = new Set<string>()

/**
 * Subtracts a released amount from a counter, such as the bytes of a client; `account` names the counter. Releasing
 * more than is held is a bug, and its warning fails any test. But the bug affects only this replica, and a client may
 * be able to trigger it. So the replica does not stop: it warns once, and counts on from 0.
 */
export function less(held: number, released: number, account: string): number {
  if (released >= 0 && released <= held) return held - released
  if (!reported.has(account)) {
    const { message, stack } = new Error(`invariant violated: released ${released} of ${held} ${account}`)
    process.emitWarning(message, { type: 'EpaxosWarning', code: MISCOUNT, detail: stack })
  }
  reported.add(account)
  return 0
}
