import type { Checkpointer } from '../../../src/consensus/node/checkpoints/checkpointer.ts'
import { rolloverOf } from '../../../src/consensus/node/epochs/changes.ts'
import type { Site, Sites } from './sites.ts'

export const rollOver = ({ runner }: Site) =>
  runner.member.epochEnd.propose(rolloverOf(runner.node.members, runner.cluster))

/** Unlike TCP, a simulated link that closes loses the commits in flight, so that a member needs a checkpoint. */
export function keepLinksOpen({ sites, sleep }: Sites, ms: number): void {
  for (const { runner } of sites) {
    const checkpointer = runner.member.checkpointer as Checkpointer
    const end = checkpointer.end.bind(checkpointer)
    checkpointer.end = () => sleep(ms).then(end)
  }
}
