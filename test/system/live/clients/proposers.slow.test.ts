import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { freshSeed } from '../../../support/random.ts'
import { reduced, volume } from '../../../support/volumes.ts'
import { Clients, describe } from '../lines/clients.ts'
import { LineCluster } from '../lines/cluster.ts'
import { faultsOf, type LineOperation } from '../lines/judge.ts'
import type { Report } from '../lines/messages.ts'

const test = suite('live cluster, proposers')

const seed = freshSeed()

interface Case {
  readonly proposers: number
  readonly conflicts: boolean
  readonly commands: number
  readonly pauseMs: number
}

/**
 * The cases without conflicts go first: after conflicts, a replica asks only one other member, which may be briefly
 * slow.
 */
const CASES: readonly Case[] = [
  { proposers: 1, conflicts: false, commands: reduced(1024, 256), pauseMs: 0 },
  { proposers: 3, conflicts: false, commands: reduced(3072, 768), pauseMs: 0 },
  { proposers: 3, conflicts: false, commands: reduced(6144, 1536), pauseMs: 4 },
  { proposers: 2, conflicts: true, commands: reduced(2046, 1024), pauseMs: 0 },
  { proposers: 3, conflicts: true, commands: reduced(3069, 1023), pauseMs: 0 },
  { proposers: 3, conflicts: true, commands: reduced(3069, 1023), pauseMs: 4 },
]

/** A case runs up to this many times, until it has conflicts or has none, as intended. Each run is checked. */
const ROUNDS = 3

/** One cluster for all tests, each of which adds to the transcripts and to the history. */
let cluster: LineCluster
const history: LineOperation[] = []

test.before(async () => {
  cluster = await LineCluster.open()
  // A replica's startup barrier conflicts with every command of a proposer that has not seen it. These commands are
  // ordered after it.
  const first = new Clients(cluster, { name: 'first:', proposers: [0, 1, 2], commands: 1, conflicts: false, seed })
  await first.done()
  await cluster.allExecuted()
  history.push(...first.history)
})
test.after(() => cluster.close())

for (const { proposers, conflicts, commands, pauseMs } of CASES) {
  const load = `${describe(proposers, conflicts)}${pauseMs > 0 ? ', random pauses' : ''}`
  test(`${load}: ${commands} commands execute in one order everywhere`, async () => {
    for (let round = 1; ; round++) {
      const { slow, cycles } = await runCase({ proposers, conflicts, commands, pauseMs }, `${load}, round ${round}`)
      // On a busy machine, one proposer may finish before the other starts. And a replica that was briefly unreachable
      // proposes a barrier, which conflicts with everything.
      if (conflicts ? slow + cycles > 0 : slow === 0) return
      assert.ok(round < ROUNDS, conflicts ? 'commands conflicted' : `one round trip is enough, not so for ${slow}`)
    }
  })
}

async function runCase({ proposers, conflicts, commands, pauseMs }: Case, name: string): Promise<Counts> {
  const before = countsOf(await cluster.reports())
  const ids = Array.from({ length: proposers }, (_, id) => id)
  const each = { commands: commands / proposers, conflicts, pauseMs, seed }
  const clients = new Clients(cluster, { name: `${name.replaceAll(' ', '')}:`, proposers: ids, ...each })
  await clients.done()
  await cluster.allExecuted()
  history.push(...clients.history)
  assert.is(clients.history.length, commands)
  assert.equal(faultsOf(cluster.transcripts(), history), [], `seed ${seed}`)
  const counts = difference(countsOf(await cluster.reports()), before)
  console.log(`${name}, seed ${seed}: ${counts.fast} fast, ${counts.slow} slow, ${counts.cycles} larger components`)
  volume('commands of live proposers', commands)
  return counts
}

type Counts = Record<'fast' | 'slow' | 'cycles', number>

function countsOf(reports: readonly Report[]): Counts {
  const sum = (of: 'fast' | 'slow') => reports.reduce((total, { counts }) => total + counts[of], 0)
  return { fast: sum('fast'), slow: sum('slow'), cycles: Math.max(...reports.map(({ counts }) => counts.cycles)) }
}

function difference(after: Counts, before: Counts): Counts {
  return { fast: after.fast - before.fast, slow: after.slow - before.slow, cycles: after.cycles - before.cycles }
}

test.run()
