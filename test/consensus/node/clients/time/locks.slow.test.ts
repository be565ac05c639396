import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { VirtualCluster } from '../../../../../bench/harness/virtual-cluster.ts'
import { encodeGroup } from '../../../../../src/consensus/execution/groups.ts'
import { onlyResult } from '../../../../../src/consensus/execution/results.ts'
import { ResultOutcome, readResult } from '../../../../../src/store/encoding/command-results.ts'
import { setCommand } from '../../../../../src/store/encoding/string-commands.ts'
import { freshSeed, Random } from '../../../../support/random.ts'
import { volume } from '../../../../support/volumes.ts'

const test = suite('locks that expire, with clocks that jump')

const HOUR_MS = 3_600_000
const LOCKS = 3
const CLIENTS = 6

/** How early a key may expire, by the clocks of the majority. */
const EARLY_MS = 200

/** The median of the correct clocks differs by up to this much from the time of the test. */
const CLOCKS_DIFFER_MS = 20

/** A client whose acquisition of the lock was acknowledged. */
interface Holder {
  readonly client: number
  /** No other client may acquire the lock before this true time. */
  readonly untilMs: number
}

/** Clients that take locks by "set if absent" with a TTL, while faults hit one replica at a time. */
class Contest {
  readonly cluster: VirtualCluster
  taken = 0
  refused = 0
  readonly #random: Random
  readonly #why: string
  readonly #holders = new Map<string, Holder>()
  /** The replica that is down, or whose clocks are wrong: one at a time. */
  #victim = 0
  #isDown = false
  #over = false

  constructor(seed: number) {
    this.cluster = new VirtualCluster(1, seed)
    this.#random = new Random(seed)
    this.#why = `seed ${seed}`
  }

  async run(ms: number): Promise<void> {
    const { cluster } = this
    const { time } = cluster
    await cluster.start()
    for (const { process } of cluster.replicas) process.wallOffMs = this.#random.below(CLOCKS_DIFFER_MS)
    for (let client = 0; client < CLIENTS; client++) this.#live(client)
    this.#trouble()
    await time.run(time.now + ms)
    this.#over = true
    this.#heal()
    await cluster.ready(20_000)
    // The longest TTL, and the time that an expiry may take.
    await time.run(time.now + 5000)
    const hashes = cluster.replicas.map(({ member }) => member.stateHash)
    assert.is(new Set(hashes).size, 1, this.#why)
    const left = cluster.replicas.map(({ machine }) => machine.size)
    assert.equal(left, [0, 0, 0], this.#why)
  }

  #live(client: number): void {
    this.cluster.time.after(this.#random.below(60), () => {
      if (!this.#over) this.#take(client, () => this.#live(client))
    })
  }

  #take(client: number, next: () => void): void {
    const { time, replicas } = this.cluster
    const replica = this.#random.pick(replicas)
    const lock = `lock${this.#random.below(LOCKS)}`
    const inMs = 200 + this.#random.below(1200)
    const sentMs = time.now
    let hasEnded = false
    const end = () => {
      if (!hasEnded) next()
      hasEnded = true
    }
    // A replica that is down never responds.
    time.after(3000, end)
    const command = setCommand(lock, String(client), { onlyIf: 'absent', ttl: { inMs } })
    replica.submit(encodeGroup([command]), (response) => {
      if (response.outcome !== 'done') this.refused++
      else if (readResult(onlyResult(response.results)).outcome === ResultOutcome.done)
        this.#took(client, lock, sentMs + inMs)
      time.after(0, end)
    })
  }

  #took(client: number, lock: string, untilMs: number): void {
    const { now } = this.cluster.time
    const holder = this.#holders.get(lock)
    if (holder !== undefined && now < holder.untilMs - EARLY_MS - CLOCKS_DIFFER_MS) {
      assert.unreachable(
        `${this.#why}: ${client} got ${lock} at ${now}, ${holder.client} has it until ${holder.untilMs}`,
      )
    }
    this.taken++
    this.#holders.set(lock, { client, untilMs })
  }

  #trouble(): void {
    this.cluster.time.after(300 + this.#random.below(1500), () => {
      if (this.#over) return
      this.#heal()
      this.#victim = this.#random.below(3)
      const victim = this.cluster.replicas[this.#victim] as VirtualCluster['replicas'][0]
      const kind = this.#random.below(4)
      if (kind === 0) victim.process.wallOffMs = this.#random.pick([HOUR_MS, -HOUR_MS, 700, -700])
      else if (kind === 1) victim.process.jump(this.#random.pick([150, 400, 900, 5000, HOUR_MS]))
      else if (kind === 2 && victim.member.notReady === null) {
        victim.kill()
        this.#isDown = true
      }
      this.#trouble()
    })
  }

  #heal(): void {
    const victim = this.cluster.replicas[this.#victim] as VirtualCluster['replicas'][0]
    if (this.#isDown) victim.start()
    this.#isDown = false
    victim.process.wallOffMs = this.#random.below(CLOCKS_DIFFER_MS)
  }
}

test('a lock never has two holders, every key expires, and all replicas agree', async () => {
  const first = freshSeed()
  let [taken, refused] = [0, 0]
  // The number of acquired locks depends on which replica is down when; three runs are usually enough.
  for (let seed = first; seed < first + 3 || (taken <= 60 && seed < first + 9); seed++) {
    const contest = new Contest(seed)
    await contest.run(12_000)
    taken += contest.taken
    refused += contest.refused
  }
  assert.ok(taken > 60, `seed ${first}: ${taken} locks taken, ${refused} requests refused`)
  volume('locks taken that expired', taken)
})

test.run()
