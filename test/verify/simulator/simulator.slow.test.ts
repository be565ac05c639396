import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DEFAULT_TIMING } from '../../../src/core/protocol/timing.ts'
import { engineMakers, wasmEngine } from '../../support/clusters/engine-makers.ts'
import { freshSeed } from '../../support/random.ts'
import { reduced, rounds, some, volume } from '../../support/volumes.ts'
import { drawOptions, type Options } from './options.ts'
import { failureText } from './report.ts'
import { runWith, Series } from './series.ts'
import { withChanges, withStrings, withTwoBinaries, withUpgrades } from './variants.ts'
import { withWaits } from './waits.ts'

const test = suite('simulated clusters')

/** Virtual length of a safety phase. */
const DURATION_MS = 2000

/**
 * The copy of a process decides differently; a returning member has missed the end of the bootstrap; and it does not
 * learn of it from the only member that has recorded it.
 */
const BOOTSTRAP_SEEDS = [312, 1684597297, 2141]

/** Two members were down, and the up-to-date ones crash; see `withRelay`. */
const RELAY_SEEDS = [114, 127]

/**
 * These run at full length. A copy stopped, another replica's copy was started, and the first one was restarted: two at
 * a time. A journal and a checkpoint of one replica were corrupt at the same time. A process beside its copy applied a
 * request whose session had expired for all others. Heartbeats alone congested a long link.
 */
const LONG_SEEDS = [850000417, 1400001252, 1400002353, 31320399]

/**
 * These have TTLs, sequences and scripts. In the first one a member was down for
 * minutes. In the last two, lock extensions are applied long after later ones: counted from their own time, they would
 * expire the locks.
 */
const STRING_SEEDS = [94, 108, 136, 178, 2011, 3086, 748, 1593]

/** These have membership changes. */
const CHANGE_SEEDS = [15, 25, 37, 38, 51, 61, 81, 206]

/** Members run two binaries, some roll back to the earlier one, and the cluster version is raised. */
const UPGRADE_SEEDS = [15, 6, 19]

/**
 * With two binaries: a member that was down followed its peers, and they started the next epoch, and restarted, before
 * it had the checkpoint. It then admitted none of them.
 */
const OVERTAKEN_SEEDS = [30634, 40087]

/** Makes idle replicas send heartbeats as often as busy ones, so that the seeds keep the paths they were chosen for. */
function steady({ timing, ...options }: Options): Options {
  return { ...options, timing: { ...timing, idleHeartbeatMs: timing.heartbeatMs } }
}

const withAll = (options: Options) => withChanges(withStrings(options))

const chosen = new Series([wasmEngine], DURATION_MS, steady)
const waits = new Series([wasmEngine], undefined, withWaits)
const strings = new Series([wasmEngine], DURATION_MS, withStrings)
const changes = new Series([wasmEngine], 3000, withAll)
const withVersions = (restartsOften: boolean) => (options: Options) =>
  withTwoBinaries(withChanges({ ...options, machine: 'list' }), restartsOften)
const upgrades = new Series([wasmEngine], 3000, withVersions(false))
const overtaken = new Series([wasmEngine], DURATION_MS, withVersions(true))
const fresh = new Series([wasmEngine], DURATION_MS, (options) => withUpgrades(withAll(options)))

/** Runs one of the seeds. At a higher test volume it runs all. */
async function runSome(seeds: readonly number[], series = chosen): Promise<void> {
  for (const seed of some('seeds of the simulator', seeds, 1)) await run(seed, series)
}

async function run(seed: number, series = chosen): Promise<void> {
  const outcome = await series.run(seed)
  volume('simulated events', outcome.events)
  volume('simulated virtual seconds', Math.round(outcome.virtualMs / 1000))
  volume('simulated clusters', 1)
  assert.is(outcome.failure, null, outcome.failure === null ? '' : failureText(outcome))
}

test('keep every guarantee under every kind of fault', async () => {
  await runSome([1, 2, 3, 4, 5, 6, 7, 8])
})

test('keep them where recoveries often wait for other instances', async () => {
  const first = freshSeed()
  for (let seed = first; seed < first + rounds(reduced(2, 1)); seed++) await run(seed, waits)
})

// The seeds of past failures are replayed, but nothing checks that they still take the same path.
test('keep them with the seeds of past failures: copied or corrupt directories, and a missed bootstrap', async () => {
  await runSome(BOOTSTRAP_SEEDS)
  for (const seed of some('seeds of the simulator', LONG_SEEDS, 1)) {
    const { failure } = await runWith(drawOptions(seed), [wasmEngine])
    assert.is(failure, null, String(failure?.stack))
  }
})

test('keep them with the seeds of past failures: senders of checkpoints that crash', async () => {
  await runSome(RELAY_SEEDS)
})

test('keep them, and come to rest, with the timing that ships where a round trip takes up to 4 s', async () => {
  const cases = [
    [2, 300],
    [3, 2000],
    [130000393, 150],
    [130000393, 2000],
  ] as const
  for (const [seed, farMs] of some('slow networks of the simulator', cases, 1)) {
    const options = drawOptions(seed)
    const network = { ...options.network, distanceMs: 5, jitterMs: 1, farMs }
    const requestTimeoutMs = 16 * farMs
    const outcome = await runWith({ ...options, network, requestTimeoutMs, timing: DEFAULT_TIMING, faults: [] }, [
      wasmEngine,
    ])
    assert.is(outcome.failure, null, String(outcome.failure?.stack))
  }
})

test('keep them with TTLs, sequences and scripts, while clocks are wrong and machines sleep', async () => {
  await runSome(STRING_SEEDS, strings)
})

test('keep them while members come and go, epochs roll over, and replicas crash during that', async () => {
  await runSome(CHANGE_SEEDS, changes)
})

test('keep them while members are upgraded one after the other, and rolled back', async () => {
  await runSome(UPGRADE_SEEDS, upgrades)
})

test('keep them with the seeds of past failures: peers that start a later epoch during a state transfer', async () => {
  await runSome(OVERTAKEN_SEEDS, overtaken)
})

test('keep them from a fresh seed on', async () => {
  const first = freshSeed()
  for (let seed = first; seed < first + rounds(reduced(3, 1)); seed++) await run(seed, fresh)
})

test('keep them with the seed of a past failure: a crash right after the checkpoint of an epoch', async () => {
  await run(1163633518, fresh)
})

test('keep them with the seed of a past failure: a learner whose entries overtake each other', async () => {
  await run(8740374, new Series([wasmEngine], 3000, (options) => withUpgrades(withAll(options))))
})

test('produce the same trace from the same seed, with either engine', async () => {
  for (const seed of some('seeds of the simulator', [3, 11, 26], 1)) {
    const options = drawOptions(seed, DURATION_MS)
    const [first, second] = [await runWith(options, engineMakers), await runWith(options, [wasmEngine])]
    assert.is(first.failure, null, String(first.failure?.stack))
    assert.is(second.traceHash, first.traceHash)
    assert.is(second.events, first.events)
  }
})

test('produce another trace from another seed', async () => {
  const [a, b] = [await runWith(drawOptions(3, 500), [wasmEngine]), await runWith(drawOptions(4, 500), [wasmEngine])]
  assert.is.not(a.traceHash, b.traceHash)
})

/** The title says what each of these seeds found; they run with their own durations. */
const FOUND: readonly (readonly [number, string])[] = [
  [20261125927, 'heartbeats that are farther apart than the failure detection timeout'],
  [20261126286, 'several replicas at a time that come back without their disks'],
  [710003230, 'a repetition after the end of its session that joins an instance of before'],
  [998000017, 'a stale read of a process that woke beside its copy, judged by the age of the copy'],
  [771000141, 'a copy that the directory of a member that was down had never met a later start of'],
  [930000008, 'a batch that was open in one checkpoint and executed in the next, and was in no journal any more'],
  [775000102, 'a member that was down until no journal held what it lacked'],
  [950001323, 'a member that lacked still more after the install of a checkpoint'],
  [71000110, 'a proposal that was lost before it was sent, when peers had made its slot a no-op'],
  [200005075, 'commits that were asked for again before they could come, on the link that a checkpoint needed'],
  [200000705, 'a full disk at a member that reported on a state transfer in progress'],
]

for (const [seed, what] of some('seeds that the simulator once found', FOUND, 1)) {
  test(`pass regression seed ${seed}: ${what}`, async () => {
    const { failure } = await runWith(drawOptions(seed), [wasmEngine])
    assert.is(failure, null, String(failure?.stack))
  })
}

test.run()
