import type { InstanceEvent } from '../../../src/consensus/trace/events.ts'

/** An event of replica 0 about `ROW.SLOT`; omitted fields are empty. */
export function eventOf(instance: string, given: Partial<InstanceEvent> = {}): InstanceEvent {
  const [row, slot] = instance.split('.').map(Number) as [number, number]
  return {
    atMs: 1000,
    replica: 0,
    row,
    slot,
    phase: 'preaccepted',
    ballot: 0,
    deps: [],
    path: null,
    component: 0,
    commands: 0,
    keys: [],
    ...given,
  }
}
