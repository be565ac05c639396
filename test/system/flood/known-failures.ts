/** Recognizes the failures of the flood that docs/guarantees.md lists. Any other failure is a new bug. */
import type { CrowdPlan } from './crowd.ts'
import type { SmallClient } from './small-clients.ts'

/** The errors at a replica that has given up its clients, or stalls. */
const LAGS = /catching up|aborted|no reply|no response/

/**
 * Returns whether these crowds are known to starve this client, with the error that it got.
 *
 * @param isCatchingUp whether a member was catching up when the wave began
 */
export function isKnownStarvation(
  { kind, replica, lastError }: Pick<SmallClient, 'kind' | 'replica' | 'lastError'>,
  plans: readonly CrowdPlan[],
  isCatchingUp: boolean,
): boolean {
  const beside = plans.filter((plan) => plan.replica === replica)
  if (beside.some(hasLargeHttpTransactions) && LAGS.test(lastError)) return true
  const connections = beside.reduce((sum, plan) => sum + plan.connections, 0)
  const isUngreeted = /no response from \S+ within 1000 ms/.test(lastError)
  return kind === 'websocket' && isUngreeted && isCatchingUp && connections >= 900
}

function hasLargeHttpTransactions({ port, request, size, connections, depth }: CrowdPlan): boolean {
  return port === 'http' && request === 'transaction' && size >= 1_000_000 && connections >= 1500 && depth >= 100
}
