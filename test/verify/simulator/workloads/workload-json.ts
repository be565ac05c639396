import { jsonMachine, KeyValueStore } from '../../../../src/embedded/key-value-store.ts'
import { jsonCall } from '../../../../src/store/json/call.ts'
import { agreedTime } from '../../../../src/store/json/context.ts'
import { Random } from '../../../support/random.ts'
import type { KeyOptions } from '../options.ts'
import { TIMER_COMMANDS } from './timer-commands.ts'
import type { Workload } from './workload.ts'
import { type ListInput, listWorkload } from './workload-list.ts'

const oneKey = (key: string) => [key]

/** `append` and `list` are for the clients with a model, the others for the applications. */
const STORE = jsonMachine({
  ...TIMER_COMMANDS,
  append: {
    keys: oneKey,
    run: ([list = []]: string[][], _key: string, value: string) => ({
      values: [[...list, value]],
      result: list.length + 1,
    }),
  },
  list: { keys: oneKey, read: ([list = []]: string[][], _key: string) => list.join() },
  increment: {
    keys: (key: string) => [key, `${key}:time`],
    run: ([count = 0, timeMs]: number[], _key: string, needsTime: boolean) => ({
      values: [count + 1, needsTime ? agreedTime() : timeMs],
      result: count + 1,
    }),
  },
  set: {
    keys: oneKey,
    run: (_values: unknown[], _key: string, value: string, needsTime: boolean) => ({
      values: [needsTime ? `${value}${agreedTime()}` : value],
    }),
  },
  transfer: {
    keys: (from: string, to: string) => [from, to],
    run([from = 0, to = 0]: number[], _from: string, _to: string, by: number) {
      // Transfers do not commute, so replicas that order them differently diverge.
      const amount = by + (Math.abs(to) % 3)
      return { values: [from - amount, to + amount] }
    },
  },
  numbers: {
    keys: (keys: readonly string[]) => keys,
    read: (values: (number | undefined)[], _keys: readonly string[]) => values.map((value) => value ?? 0),
  },
})

export type JsonStore = typeof STORE

/** A call begins with one byte, and the time that its replica fills in. */
const UNSTAMPED = '\0'.repeat(9)

/** The workload of lists, on a `jsonMachine`. */
export function jsonWorkload(keys: KeyOptions): Workload<ListInput> {
  const callOf = ({ key, value }: Pick<ListInput, 'key' | 'value'>) =>
    value === null ? jsonCall('list', [key]) : jsonCall('append', [key, value])
  const seeds = new Random(1)
  return {
    ...listWorkload(keys),
    machine: () => new KeyValueStore({ commands: STORE.commands }, () => seeds.next()),
    isMetered: true,
    command: (input) => callOf(input).command,
    marker: (unique) => callOf({ key: unique, value: null }).command,
    output: (input, result) => String(callOf(input).parse(result)),
    unstamped: (command) => UNSTAMPED + command.slice(UNSTAMPED.length),
  }
}
