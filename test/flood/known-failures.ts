/** Recognizes the failures of the flood that docs/trust.md lists. Any other failure is a new bug. */
import type { CrowdPlan } from './crowd.ts'
import type { SmallClient } from './small-clients.ts'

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
  if (beside.some(hasUnreadListings) && beside.some(hasDeepWatches)) return true
  const hasTimedOut = /request timed out|earlier write on this connection|no response within/.test(lastError)
  if (hasTimedOut && !kind.startsWith('/') && beside.some(hasLargeReads) && beside.some(hasDeepPushes)) return true
  if (lastError.includes('too many commands are waiting')) return beside.some(fillsQueue)
  if (kind === 'redis') return lastError === 'no reply' && beside.some(hasDeepTransactions)
  const connections = beside.reduce((sum, plan) => sum + plan.connections, 0)
  const isUngreeted = /no response from \S+ within 1000 ms/.test(lastError)
  return kind === 'websocket' && isUngreeted && isCatchingUp && connections >= 900
}

function hasUnreadListings({ port, request, connections, depth, client }: CrowdPlan): boolean {
  return port === 'http' && request === 'keys' && client === 'never reads' && connections >= 1500 && depth >= 2000
}

function fillsQueue({ request, connections, client }: CrowdPlan): boolean {
  return request === 'get through the log' && client === 'reads' && connections >= 1500
}

function hasLargeReads({ request, connections, depth, client }: CrowdPlan): boolean {
  return request === 'smembers' && client === 'reads' && connections >= 10 && depth >= 100
}

function hasDeepPushes({ port, request, connections, depth }: CrowdPlan): boolean {
  return port === 'redis' && request === 'push' && connections >= 300 && depth >= 2000
}

function hasDeepWatches({ port, request, depth }: CrowdPlan): boolean {
  return port === 'websocket' && request === 'watch' && depth >= 2000
}

function hasDeepTransactions({ port, request, connections, depth, client }: CrowdPlan): boolean {
  return port === 'websocket' && request === 'transaction' && client === 'reads' && connections >= 600 && depth >= 2000
}
