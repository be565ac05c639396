import type { MessageType } from '../../../../src/core/protocol/messages.ts'
import { quietOptions } from '../cluster/quiet.ts'
import type { Fault } from '../faults/fault-plan.ts'
import type { Options } from '../options.ts'

/** A simulation whose options and faults are scripted. The seed only varies delays and the clients' commands. */
export interface Scenario {
  readonly name: string
  readonly options: Options
  /** The counters that the scenario must increment. */
  readonly reaches: readonly string[]
}

type Nested = 'clients' | 'keys' | 'network' | 'disk' | 'checkpoints' | 'timing' | 'sessions' | 'changes'

/** The differences from a key-value store of three replicas with fixed members and no faults. */
export type Script = Partial<Omit<Options, Nested>> & { readonly [Name in Nested]?: Partial<Options[Name]> }

export function scripted({ changes, ...script }: Script): Options {
  const { changes: quietChanges, upgrades, ...quiet } = quietOptions(script.replicas ?? 3)
  return {
    ...quiet,
    machine: 'kv',
    ...script,
    clients: { ...quiet.clients, ...script.clients },
    keys: { ...quiet.keys, ...script.keys },
    network: { ...quiet.network, ...script.network },
    disk: { ...quiet.disk, ...script.disk },
    checkpoints: { ...quiet.checkpoints, ...script.checkpoints },
    timing: { ...quiet.timing, ...script.timing },
    sessions: { ...quiet.sessions, ...script.sessions },
    ...(changes && quietChanges && { changes: { ...quietChanges, ...changes } }),
  }
}

export function crash(atMs: number, replica: number, forMs: number): Fault {
  return { atMs, kind: 'crash', replica, forMs }
}

/** Cuts a replica off from its peers, without closing its links. */
export function isolate(atMs: number, replica: number, forMs: number): Fault {
  return { atMs, kind: 'partition', side: [replica], how: 'silent', forMs }
}

/** The names of the counters of these kinds of fault. */
export const injected = (...kinds: Fault['kind'][]) => kinds.map((kind) => `fault ${kind}`)

/** The names of the counters of these types of message. */
export const sent = (...types: (keyof typeof MessageType)[]) => types.map((type) => `message ${type}`)
