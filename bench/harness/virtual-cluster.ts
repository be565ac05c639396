import type { Respond } from '../../src/consensus/node/base/requests.ts'
import type { EpochRunner } from '../../src/consensus/node/epochs/epoch-runner.ts'
import { KeyValueMachine } from '../../src/store/key-value/machine.ts'
import { MemoryCheckpoints } from '../../src/testing/memory/memory-checkpoints.ts'
import { MemoryDisk } from '../../src/testing/memory/memory-disk.ts'
import { MemoryNetwork, MemoryTransport } from '../../src/testing/memory/memory-links.ts'
import { VirtualTime } from '../../src/testing/memory/virtual-time.ts'
import { testRunner } from '../../test/support/clusters/test-runner.ts'
import { freshSeed, Random } from '../../test/support/random.ts'
import { SimulatedProcess } from '../../test/verify/simulator/cluster/process.ts'

const REPLICAS = 3
const WRITE_MS = 1
const TURN_MS = 0.05
const START_LIMIT_MS = 10_000

/** Three replicas in one process, on virtual time, with in-memory disks, so they use only CPU time. */
export class VirtualCluster {
  readonly time = new VirtualTime()
  readonly network: MemoryNetwork
  readonly random: Random
  readonly replicas = Array.from({ length: REPLICAS }, (_, id) => new VirtualReplica(this, id))

  /**
   * @param delayMs the network delay of each frame
   * @param seed determines all random choices of the replicas
   */
  constructor(delayMs = 1, seed = freshSeed()) {
    this.random = new Random(seed)
    const schedule = (ms: number, action: () => void) => this.time.after(ms, action, true)
    this.network = new MemoryNetwork({ schedule, delayMs: () => delayMs })
  }

  async start(): Promise<void> {
    for (const replica of this.replicas) replica.start()
    // Without this event, virtual time would advance before the replicas listen.
    this.time.after(0, () => {}, true)
    await this.ready(START_LIMIT_MS)
  }

  async ready(limitMs: number): Promise<void> {
    const areReady = () => this.replicas.every(({ member }) => member.notReady === null)
    if (!(await this.time.run(this.time.now + limitMs, areReady))) throw new Error('the replicas are not ready')
  }
}

/** A replica across restarts. */
class VirtualReplica {
  readonly disk: MemoryDisk
  readonly checkpoints: MemoryCheckpoints
  member!: EpochRunner
  machine!: KeyValueMachine
  process!: SimulatedProcess
  #transport!: MemoryTransport
  readonly #cluster: VirtualCluster
  readonly #id: number

  constructor(cluster: VirtualCluster, id: number) {
    const { time } = cluster
    this.#cluster = cluster
    this.#id = id
    this.disk = new MemoryDisk({ schedule: (written) => time.after(WRITE_MS, written, true) })
    this.checkpoints = new MemoryCheckpoints({ schedule: (written) => time.after(WRITE_MS, written, true) })
  }

  start(): void {
    const { time, network, random } = this.#cluster
    this.process = new SimulatedProcess(time, { rate: 1, turnMs: TURN_MS })
    this.machine = new KeyValueMachine(undefined, null, random.next)
    this.member = testRunner({
      id: this.#id,
      replicas: REPLICAS,
      machine: this.machine,
      disk: { journal: this.disk.open(), checkpoints: this.checkpoints.open() },
      transport: ({ identity }) => (this.#transport = new MemoryTransport(network, { identity })),
      clock: this.process,
      random: random.next,
      requestTimeoutMs: 10_000,
    })
    this.member.start().catch((error) => {
      throw error
    })
  }

  kill(): void {
    this.process.end()
    this.disk.crash()
    this.checkpoints.crash()
    void this.#transport.close()
  }

  /** Submits a group of commands; `respond` may submit the next one. */
  submit(group: Uint8Array, respond: Respond): void {
    this.process.run(() => this.member.requests.submit(group, respond))
  }
}
