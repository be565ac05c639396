/** Checks the accounts of flow control. Importing this module makes a miscount end the process. */

import { MISCOUNT } from '../../src/consensus/flow/miscounts.ts'
import type { EpochRunner } from '../../src/consensus/node/epochs/epoch-runner.ts'

process.on('warning', (warning: Error & { code?: string }) => {
  if (warning.code === MISCOUNT) throw warning
})

/** Describes the accounts of a member that are not 0. It should have none, once its clients have left. */
export function openAccounts({ id, shared, member }: EpochRunner): string[] {
  const budget = shared.memoryBudget
  const { budgetWaiting } = budget.metrics
  // The log for followers is kept for minutes after the last one has left.
  const budgetUsedBytes = budget.metrics.budgetUsedBytes - shared.followers.metrics.followersLogBytes
  const { runningWork, waitingBytes } = member.proposals.load
  const [uploadBytes, grantedBytes] = [budget.uploads.bytes, member.grants.reservedBytes]
  const { heavyWork } = budget.scheduler
  const { spareWork, retrialWork } = member.proposals.allowances.workShares
  const all = { budgetUsedBytes, budgetWaiting, uploadBytes, grantedBytes, heavyWork, runningWork, waitingBytes }
  return Object.entries({ ...all, spareWork, retrialWork })
    .filter(([, amount]) => amount !== 0)
    .map(([name, amount]) => `${name} of replica ${id}: ${amount}`)
}
