import { Core } from '../../../src/core/protocol/core.ts'
import type { Action } from '../../../src/tools/playground/actions.ts'
import type { PlaygroundCommand } from '../../../src/tools/playground/command.ts'
import { openLab, PlaygroundRun } from '../../../src/tools/playground/run.ts'

export const put = (key: string, value: string): PlaygroundCommand => ({ kind: 'put', key, value })
export const get = (key: string): PlaygroundCommand => ({ kind: 'get', key })
export const increment = (key: string): PlaygroundCommand => ({ kind: 'increment', key })

/** A run that begins. */
export async function begin(replicas: 3 | 5 = 3): Promise<PlaygroundRun> {
  return new PlaygroundRun(await openLab({ replicas, rule: 'present' }, Core))
}

export function propose(replica: number, command: PlaygroundCommand): Action {
  return { kind: 'propose', replica, command }
}

/** Does the actions; fails if one cannot be done. */
export function act(run: PlaygroundRun, ...actions: Action[]): void {
  for (const action of actions) {
    const why = run.do(action)
    if (why !== null) throw new Error(`${JSON.stringify(action)}: ${why}`)
  }
}

/** Steps until nothing is left to do. */
export function settle(run: PlaygroundRun): void {
  while (!run.world.isSettled) {
    if (run.world.isStuck) throw new Error('nothing happens any more, and not everything is done')
    act(run, { kind: 'step' })
  }
}
