/** The code of the process warning about an account that does not add up. */
export const MISCOUNT = 'EPAXOS_MISCOUNT'

const reported = new Set<string>()

/**
 * Returns what is left of an account after a release. Releasing more than it holds is a bug, which fails every test.
 * But it is local, and a client may be able to trigger it. So a replica only warns, once, and goes on from 0.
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
