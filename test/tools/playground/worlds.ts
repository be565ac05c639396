import { Core } from '../../../src/consensus/protocol/core.ts'
import type { Action } from '../../../src/tools/playground/actions.ts'
import type { Command } from '../../../src/tools/playground/command.ts'
import { openLab, Run } from '../../../src/tools/playground/run.ts'

export const put = (key: string, value: string): Command => ({ kind: 'put', key, value })
export const get = (key: string): Command => ({ kind: 'get', key })
export const increment = (key: string): Command => ({ kind: 'increment', key })

/** A run that begins. */
export async function begin(replicas: 3 | 5 = 3): Promise<Run> {
  return new Run(await openLab({ replicas, rule: 'present' }, Core))
}

export function propose(replica: number, command: Command): Action {
  return { kind: 'propose', replica, command }
}

/** Does the actions; fails if one cannot be done. */
export function act(run: Run, ...actions: Action[]): void {
  for (const action of actions) {
    const why = run.do(action)
    if (why !== null) throw new Error(`${JSON.stringify(action)}: ${why}`)
  }
}

/** Steps until nothing is left to do. */
export function settle(run: Run): void {
  while (!run.world.isSettled) {
    if (run.world.isStuck) throw new Error('nothing happens any more, and not everything is done')
    act(run, { kind: 'step' })
  }
}
