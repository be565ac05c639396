import * as assert from 'uvu/assert'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { runnerOptions } from '../../../src/consensus/node/assemble.ts'
import { realClock } from '../../../src/consensus/node/base/clock.ts'
import { Security } from '../../../src/consensus/node/base/security.ts'
import { storeInitialState } from '../../../src/consensus/node/checkpoints/initial-state.ts'
import type { Disk } from '../../../src/consensus/node/disk.ts'
import { EpochRunner } from '../../../src/consensus/node/epochs/epoch-runner.ts'
import type { EpochRunnerOptions } from '../../../src/consensus/node/epochs/epoch-runner-options.ts'
import { type ReplicaOptions, type ResolvedOptions, resolveOptions } from '../../../src/consensus/node/options.ts'
import type { ReplicaPlatform } from '../../../src/consensus/node/platform.ts'
import { type LocalNode, ownerOf, selfByOptions } from '../../../src/consensus/node/self.ts'
import { FULL_BYTES, NEARLY_FULL_BYTES } from '../../../src/consensus/storage/space.ts'
import { FORMAT_VERSION, versionsOf } from '../../../src/core/protocol/cluster-version.ts'
import { INCARNATION_BYTES } from '../../../src/core/protocol/membership.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { NO_SERVER } from '../../../src/testing/cluster/host.ts'
import { directoryOf } from '../../../src/testing/cluster/memory-directory.ts'
import { MemoryCheckpoints } from '../../../src/testing/memory/memory-checkpoints.ts'
import { MemoryNetwork, MemoryTransport } from '../../../src/testing/memory/memory-links.ts'
import { Random } from '../random.ts'
import { referenceEngine, wasmEngine } from './engine-makers.ts'
import { memberAddress } from './members.ts'

/** The memory and the volume that the Helm chart gives a replica. Its shares of memory and disk follow from them. */
const MEMORY_BYTES = 2 ** 30
const VOLUME_BYTES = 10 * 2 ** 30

/** A volume that never fills up. */
export const EMPTY_VOLUME: Disk['space'] = {
  totalBytes: VOLUME_BYTES,
  free: async () => VOLUME_BYTES,
  nearlyFullBytes: NEARLY_FULL_BYTES,
  fullBytes: FULL_BYTES,
}

type RunnerOptions = EpochRunnerOptions<StateMachine>

/** The options of `Replica.open` that a test may set, and the surroundings that replace the operating system. */
export interface TestRunnerOptions
  extends Partial<Omit<ReplicaOptions, 'peers' | 'data' | 'durability'>>,
    Partial<Pick<ReplicaPlatform, 'clock' | 'random' | 'randomBytes' | 'transport'>> {
  /** The number of initial members; 1 by default. */
  readonly replicas?: number
  /** The format of the cluster; by default the latest. The replica claims to be the last release that serves it. */
  readonly format?: number
  /** The parts of the data directory; the missing ones are in memory. Without it, the durability is `memory`. */
  readonly disk?: Pick<Disk, 'journal'> & Partial<Disk>
  /** By default the replica is alone on a network with real time. */
  readonly network?: MemoryNetwork
  /** Replaces what `assemble.ts` has derived, for settings that no option of a user can reach. Undefined removes it. */
  readonly overrides?: { readonly [Name in keyof RunnerOptions]?: RunnerOptions[Name] | undefined }
}

/**
 * Assembles a replica of epoch 0 as `Replica.open` does, with the shipped defaults, and does not start it. By default
 * it runs the store on real time, and its failure fails the test.
 */
export function testRunner({
  id = 0,
  replicas = 1,
  format = FORMAT_VERSION,
  disk: given,
  clock = realClock,
  random = () => 0.5,
  // The length of the journal makes the nonce of each restart differ.
  randomBytes = (count) => new Random(256 * (given?.journal.last ?? 0) + id).bytes(count),
  network = new MemoryNetwork({ schedule: (ms, action) => setTimeout(action, ms).unref() }),
  transport = ({ identity, peers }) => new MemoryTransport(network, { identity, peers }),
  machine = new KeyValueMachine(),
  onFailure = (error) => assert.unreachable(error),
  overrides = {},
  ...settings
}: TestRunnerOptions = {}): EpochRunner {
  const resolved = resolveOptions({
    ...(settings.join === undefined && { id, peers: Array.from({ length: replicas }, (_, i) => memberAddress(i)) }),
    ...(given === undefined ? { durability: 'memory' } : { data: 'in memory' }),
    secret: 'the secret of the tests',
    availableMemoryBytes: MEMORY_BYTES,
    machine,
    ...settings,
  })
  const options = { ...resolved, known: { ...resolved.known, format: Math.min(format + 1, FORMAT_VERSION) } }
  const self = selfByOptions(options, { ...options.known, format })
  const { make } = options.engine === 'wasm' ? wasmEngine : referenceEngine
  const parts = {
    options,
    self,
    engine: overrides.engine ?? make(replicas),
    server: NO_SERVER,
    security: new Security(null, options.logger),
    disk: given === undefined ? null : completeDisk(given, options, self),
    epochStart: null,
    platform: { clock, random, randomBytes, transport, loadEngine: async (count: number) => make(count) },
  }
  return new EpochRunner(Object.assign(runnerOptions(parts, onFailure), overrides))
}

function completeDisk(given: Pick<Disk, 'journal'> & Partial<Disk>, options: ResolvedOptions, self: LocalNode): Disk {
  const incarnation = Buffer.alloc(INCARNATION_BYTES, self.id + 1).toString('hex')
  const versions = versionsOf(self.members?.clusterVersion ?? options.known)
  const initialState = new MemoryCheckpoints()
  const { openInitialState = async () => initialState.open() } = given
  return {
    directory: directoryOf('in memory', { owner: { ...ownerOf(options, self), ...versions, incarnation } }),
    checkpoints: new MemoryCheckpoints().open(),
    space: EMPTY_VOLUME,
    pendingUpgrade: { read: () => null, write() {} },
    ...given,
    // `Replica.open` stores the initial state first. That is asynchronous, so here it happens during the start.
    async openInitialState() {
      await storeInitialState(openInitialState, options.machine)
      return openInitialState()
    },
    // The only member of a cluster would listen for an existing cluster for seconds if its directory were new.
    isNew: false,
  }
}
