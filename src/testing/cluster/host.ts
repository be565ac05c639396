import type { StateMachine } from '../../consensus/execution/machine.ts'
import { isInMachine } from '../../consensus/execution/user-code.ts'
import type { ReplicaOptions } from '../../consensus/node/options.ts'
import { PLATFORM, type ReplicaPlatform } from '../../consensus/node/platform.ts'
import type { ChosenServer } from '../../consensus/transport/server.ts'
import { loadEngine } from '../../core/engine/index.ts'
import { Replica } from '../../embedded/replica.ts'
import type { FollowerPlatform } from '../../follower/follower.ts'
import { IN_PROCESS } from '../../store/base/in-process.ts'
import type { Random } from '../base/random.ts'
import type { MemoryNetwork } from '../memory/memory-network.ts'
import { MemoryTransport } from '../memory/memory-transport.ts'
import type { DemandTime } from './demand-time.ts'
import { followerClient, type Reach } from './follower-client.ts'
import { MemoryDirectory } from './memory-directory.ts'
import { ProcessClock } from './process-clock.ts'

/** What the hosts of a cluster share. */
export interface Surroundings {
  readonly time: DemandTime
  readonly network: MemoryNetwork
  readonly random: Random
}

export const NO_SERVER: ChosenServer = {
  kind: 'node',
  reason: 'the network is in memory',
  open() {
    throw new Error('a transport in memory opens no server')
  },
}

/** The simulated computer of one replica. Its disk outlives crashes. */
export class Host<Machine extends StateMachine> {
  /** The replica of the last start. */
  replica!: Replica<Machine>
  readonly #surroundings: Surroundings
  readonly #directory: MemoryDirectory
  #clocks: ProcessClock | null = null
  #transport: MemoryTransport | null = null
  #ignoreFailures = () => {}

  constructor(surroundings: Surroundings) {
    this.#surroundings = surroundings
    this.#directory = new MemoryDirectory(surroundings.time, surroundings.random)
  }

  /** False before the first start, and once the replica has crashed, failed or begun to close. */
  get isRunning(): boolean {
    return this.#clocks !== null && !this.replica[IN_PROCESS]().closing.aborted
  }

  /**
   * Starts a replica on the disk, as `Replica.open` does. The host must be off, and stays off if this rejects.
   *
   * @param reach how a follower reaches the members
   */
  async start(options: ReplicaOptions<Machine>, reach: Reach = () => null): Promise<void> {
    const { time, random, network } = this.#surroundings
    const clocks = new ProcessClock(time, random.next)
    const platform: ReplicaPlatform & FollowerPlatform = {
      client: followerClient(clocks, random, (url) => (this.#clocks === clocks ? reach(url) : null)),
      clock: clocks.clock,
      runtime: clocks.runtime,
      random: random.next,
      randomBytes: (count) => random.bytes(count),
      loadEngine: (replicas) => loadEngine({ replicas }),
      openDisk: async (path, owner) => this.#directory.open(path, owner),
      chooseServer: async () => NO_SERVER,
      assertOwnMachine: async () => {},
      transport: ({ identity, peers }) => (this.#transport = new MemoryTransport(network, { identity, peers })),
    }
    let { onFailure } = options
    this.#ignoreFailures = () => {
      onFailure = undefined
    }
    const onPlatform = { ...options, onFailure: (error: Error) => onFailure?.(error), [PLATFORM]: platform }
    this.#clocks = clocks
    try {
      this.replica = passingTime(await Replica.open(onPlatform), time)
    } catch (error) {
      this.#cutPower()
      throw error
    }
  }

  /**
   * Cuts the power at once, and resolves when the replica has ended its calls and closed its machine.
   *
   * A crash cannot kill code within a process. So the replica loses its network and its disk, and is then closed with
   * all its deadlines passed.
   */
  async crash(): Promise<void> {
    const clocks = this.#clocks
    if (clocks === null) return
    // The replica runs on until it is closed, and may notice that its disk is gone. An earlier failure still counts.
    if (this.isRunning) this.#ignoreFailures()
    this.#cutPower()
    const closed = this.replica.close()
    clocks.stop()
    await closed
  }

  #cutPower(): void {
    this.#clocks = null
    this.#directory.crash()
    void this.#transport?.close()
  }
}

/** Overrides the methods of a replica and its watches, so that time passes while one of their promises is pending. */
function passingTime<Target extends object>(target: Target, time: DemandTime): Target {
  for (let from = Object.getPrototypeOf(target); from !== Object.prototype; from = Object.getPrototypeOf(from)) {
    for (const name of Reflect.ownKeys(from)) {
      const { value: method, get } = Object.getOwnPropertyDescriptor(from, name) as PropertyDescriptor
      // `Watch.ready` is the only promise that a getter returns.
      if (name === 'ready' && get) Object.defineProperty(target, name, { get: () => time.during(get.call(target)) })
      if (typeof method !== 'function' || name === 'constructor' || Object.hasOwn(target, name)) continue
      const value = function (this: unknown, ...args: unknown[]) {
        const returned: unknown = method.apply(this, args)
        // The call of a machine is refused at once, and a derived promise would be an unhandled rejection.
        if (returned instanceof Promise) return isInMachine() ? returned : time.during(returned)
        const isIterable = returned !== this && Symbol.asyncIterator in Object(returned)
        return isIterable ? passingTime(returned as object, time) : returned
      }
      Object.defineProperty(target, name, { value, writable: true, configurable: true })
    }
  }
  return target
}
