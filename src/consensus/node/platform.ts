import { randomBytes } from 'node:crypto'
import type { Engine } from '../../core/engine/engine.ts'
import { loadEngine } from '../../core/engine/index.ts'
import type { Clock } from '../base/clock.ts'
import { type Runtime, systemRuntime } from '../base/runtime.ts'
import { DataDirectory, type Owner } from '../storage/directory.ts'
import type { JournalKind } from '../storage/journal.ts'
import { type ChosenServer, chooseServer, type ServerKind } from '../transport/server.ts'
import type { Transport } from '../transport/transport.ts'
import { WebSocketTransport, type WebSocketTransportOptions } from '../transport/websocket.ts'
import { realClock } from './base/clock.ts'
import { type Disk, openDisk } from './disk.ts'
import type { ReplicaOptions } from './options.ts'
import { assertOwnMachine, type LocalNode } from './self.ts'

/** All that a `Replica` takes from its environment. Implementations: {@link SYSTEM}, and that of `testCluster`. */
export interface ReplicaPlatform {
  readonly clock: Clock
  /** The same time as {@link clock}, for the clients of the replica in this process. */
  readonly runtime: Runtime
  /** Returns a number in [0, 1). */
  readonly random: () => number
  randomBytes(count: number): Uint8Array
  loadEngine(replicas: number): Promise<Engine>
  /**
   * Opens or creates the data directory, with its journal and checkpoints.
   *
   * @param mayUpgrade false refuses a directory that this binary would serve only after an automatic upgrade
   */
  openDisk(path: string, owner: Owner, journal: JournalKind, mayUpgrade?: boolean): Promise<Disk>
  chooseServer(wanted: ServerKind | null): Promise<ChosenServer>
  /** Rejects if the address of the replica shows that its id is wrong. */
  assertOwnMachine(self: LocalNode): Promise<void>
  /** Returns a transport that is not started yet. */
  transport(links: WebSocketTransportOptions): Transport
}

const SYSTEM: ReplicaPlatform = {
  clock: realClock,
  runtime: systemRuntime,
  random: Math.random,
  randomBytes,
  loadEngine: (replicas) => loadEngine({ replicas }),
  openDisk: async (path, owner, journal, mayUpgrade = true) =>
    openDisk(await DataDirectory.open(path, owner, journal), mayUpgrade),
  chooseServer,
  assertOwnMachine,
  transport: (links) => new WebSocketTransport(links),
}

/** The key of the option that replaces the platform. It is a symbol, because it is not part of the public API. */
export const PLATFORM = Symbol('platform')

export function platformOf(options: ReplicaOptions & { readonly [PLATFORM]?: ReplicaPlatform }): ReplicaPlatform {
  return options[PLATFORM] ?? SYSTEM
}
