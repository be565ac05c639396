import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import type { EpochRunner } from '../../../../src/consensus/node/epochs/epoch-runner.ts'
import { decodeFrame } from '../../../../src/core/codec/core.ts'
import { type Unsealed, unsealed } from '../../../../src/core/codec/frame.ts'
import { batchBytes, MessageType } from '../../../../src/core/protocol/messages.ts'
import { putCommand } from '../../../../src/store/encoding/commands.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { Random } from '../../../support/random.ts'
import { some } from '../../../support/volumes.ts'
import { type PausableCluster, withPausableCluster } from '../pausable-cluster.ts'

/** Each case compares format 15, which keeps several Asks in flight, with format 14. */
const test = suite('a distant member that catches up on lone writes')

const FAR = 2
const FAR_MS = 70
const ROUND_TRIP_MS = [
  [0, 0.2, FAR_MS],
  [0.2, 0, FAR_MS],
  [FAR_MS, FAR_MS, 0],
]

interface Return {
  readonly writes: number
  /** The size of the value of each write; 100 bytes by default. */
  readonly valueBytes?: (write: number) => number
  /** The writes alternate between both other members. */
  readonly hasTwoRows?: boolean
  readonly mbits?: number
  /** The fraction of the frames of its links that are lost. */
  readonly loss?: number
  /** How many more suspicions than with single Asks the check permits, in all runs together; none by default. */
  readonly moreSuspicions?: number
  /** Called when the member has committed half of the writes. */
  readonly halfway?: (cluster: PausableCluster) => void
}

interface Figures {
  ms: number
  /** The bytes on the links to the member, and the most bytes of batches that one of them has had in flight. */
  bytes: number
  maxFlightBytes: number
  suspicions: number
}

async function writeAlone({ members, processes, wait }: PausableCluster, how: Return): Promise<void> {
  const { writes, valueBytes = () => 100, hasTwoRows = false } = how
  let done = 0
  const write = () => {
    const id = hasTwoRows ? done % 2 : 0
    const group = encodeGroup([putCommand(`key ${done}`, 'x'.repeat(valueBytes(done)))])
    const next = () => ++done < writes && write()
    processes[id]?.run(() => members[id]?.requests.submit(group, next))
  }
  write()
  while (done < writes) await wait(50)
  await wait(500)
}

/** Which frames are lost changes the bytes by a tenth, so a case with loss adds up three runs. */
async function measure(format: number, how: Return): Promise<Figures> {
  const figures = { ms: 0, bytes: 0, maxFlightBytes: 0, suspicions: 0 }
  for (const seed of how.loss === undefined ? [1] : [1, 2, 3]) await addRun(figures, format, how, new Random(seed))
  return figures
}

async function addRun(figures: Figures, format: number, how: Return, random: Random): Promise<void> {
  const sent: { from: number; atMs: number; bytes: number }[] = []
  let returned: PausableCluster | null = null
  const fate = (from: number, to: number, frame: Uint8Array) => {
    const delays = [(ROUND_TRIP_MS[from]?.[to] as number) / 2]
    if (returned === null || (from !== FAR && to !== FAR)) return delays
    if (to === FAR && returned.network.cutBetween(from, to) === null) {
      const one = { from, atMs: returned.time.now, bytes: 0 }
      decodeFrame(
        (unsealed(frame) as Unsealed).content,
        (returned.members[FAR] as EpochRunner).node.members,
        (message) => {
          if (message.type === MessageType.commit && message.batch !== null) one.bytes += batchBytes(message.batch)
        },
      )
      sent.push(one)
      const inFlight = sent.filter((other) => other.from === from && other.atMs > one.atMs - FAR_MS)
      const flightBytes = inFlight.reduce((sum, { bytes }) => sum + bytes, 0)
      figures.maxFlightBytes = Math.max(figures.maxFlightBytes, flightBytes)
      figures.bytes += frame.length
    }
    return random.chance(how.loss ?? 0) ? [] : delays
  }
  const bytesPerMs = (_: number, to: number) => (to === FAR ? 125 * (how.mbits ?? 100) : Number.POSITIVE_INFINITY)
  const run = async (cluster: PausableCluster) => {
    const { network, members, time, wait } = cluster
    for (const id of [0, 1]) {
      network.cut(id, FAR)
      network.cut(FAR, id)
    }
    await wait(1000)
    await writeAlone(cluster, how)
    network.healAll()
    const { core } = (members[FAR] as EpochRunner).member
    const countLive = () => [0, 1].filter((id) => core.peers.alive(id)).length
    while (countLive() === 0) await wait(5)
    returned = cluster
    const committed = () => core.committed.reduce((sum, slot) => sum + slot)
    const [startMs, before] = [time.now, committed()]
    for (let [live, isHalfway] = [0, false]; committed() - before < how.writes; await wait(5)) {
      assert.ok(time.now - startMs < 300_000, 'it does not catch up')
      if (countLive() < live) figures.suspicions++
      live = countLive()
      if (isHalfway || committed() - before < how.writes / 2) continue
      isHalfway = true
      how.halfway?.(cluster)
    }
    figures.ms += time.now - startMs
    returned = null
    network.healAll()
  }
  const options = { roundTripMs: ROUND_TRIP_MS, links: { fate, bytesPerMs }, format }
  await withPausableCluster(() => new KeyValueMachine(), 2000, run, options)
}

const SMALL_THEN_LARGE = (write: number) => (write < 2500 ? 100 : 1900)

const CASES: readonly (readonly [title: string, maxRatio: number, Return])[] = [
  ['at 100 Mbit/s', 0.25, { writes: 15_000 }],
  ['in two rows', 0.7, { writes: 8000, hasTwoRows: true }],
  ['with 1 % loss', 1.1, { writes: 8000, loss: 0.01 }],
  ['with 10 % loss', 1.1, { writes: 5000, loss: 0.1, moreSuspicions: 1 }],
  ['at 30 Mbit/s', 0.6, { writes: 5000, mbits: 30 }],
  ['at 10 Mbit/s', 1.1, { writes: 3000, mbits: 10 }],
  ['at 1 Mbit/s', 1.1, { writes: 2000, mbits: 1 }],
  ['with values of 4 KiB at 10 Mbit/s', 1.1, { writes: 1000, mbits: 10, valueBytes: () => 4096 }],
  ['with values of 4 KiB at 1 Mbit/s', 1.1, { writes: 500, mbits: 1, valueBytes: () => 4096 }],
  ['with values of 1 KiB at 1 Gbit/s', 0.6, { writes: 5000, mbits: 1000, valueBytes: () => 1024 }],
  ['when the values become large', 1.1, { writes: 5000, mbits: 1000, valueBytes: SMALL_THEN_LARGE }],
  ['when the responder fails', 0.8, { writes: 8000, halfway: ({ network }) => network.cut(0, FAR, 'silent') }],
]

for (const [title, maxRatio, how] of [...CASES.slice(0, 1), ...some('distant returns', CASES.slice(1), 1)]) {
  test(`${title}, it takes at most ${maxRatio} times as long as with single Asks`, async () => {
    const [single, several] = [await measure(14, how), await measure(15, how)]
    const figures = JSON.stringify({ single, several })
    assert.ok(several.ms <= maxRatio * single.ms, figures)
    const lostBytes = how.halfway === undefined ? 0 : several.maxFlightBytes
    assert.ok(several.bytes - lostBytes <= 1.1 * single.bytes, figures)
    // At 10 % loss, some runs suspect a live peer once. This permits that in one of the three runs.
    assert.ok(several.suspicions <= single.suspicions + (how.moreSuspicions ?? 0), figures)
    // The last batch of a response may exceed the limit. So may a single Ask that is repeated after a timeout.
    assert.ok(several.maxFlightBytes <= Math.max((1 << 20) + 5000, single.maxFlightBytes), figures)
  })
}

test.run()
