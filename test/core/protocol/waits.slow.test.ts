import * as assert from 'uvu/assert'
import { OPEN_PER_ROW } from '../../../src/core/protocol/liveness.ts'
import { MessageType } from '../../../src/core/protocol/messages.ts'
import { RecordType } from '../../../src/core/protocol/records.ts'
import { engineMakers, wasmEngine } from '../../support/clusters/engine-makers.ts'
import { throws } from '../../support/throws.ts'
import { conformingSuite } from '../../verify/proof/conformance/consensus/conforming.ts'
import { Story } from './story.ts'

/** Runs in which recoveries could wait for each other forever, although a majority is up (protocol.md §4 and §12). */
const test = conformingSuite('cycles of waiting recoveries')

/** A story retries at every step of 10 ms, so this is time for many recoveries. */
const SETTLE_MS = 300

/** Thrifty instances x0, x1, …, each of which shares one key with each of its two neighbours. */
interface Ring {
  readonly replicas: number
  /** The coordinator of each instance. All coordinators crash. */
  readonly rows: readonly number[]
  /** The instances in the order of their proposals. */
  readonly proposals: readonly number[]
  /** The instance that each survivor receives first, as an unchosen replica. It never receives the one before it. */
  readonly firsts: readonly number[]
}

const RINGS: readonly Ring[] = [
  { replicas: 9, rows: [0, 1, 0, 2, 3], proposals: [0, 1, 2, 3, 4], firsts: [0, 1, 2, 3, 4] },
  { replicas: 7, rows: [0, 1, 2, 0, 1, 2, 0, 1, 2], proposals: [0, 1, 4, 8, 2, 3, 5, 6, 7], firsts: [1, 3, 5, 7] },
]

function survivorsOf({ replicas, rows }: Ring): number[] {
  return [...Array(replicas).keys()].filter((id) => !rows.includes(id))
}

/** Proposes an instance to a quorum of these peers, and then to the others too, because the last one seems down. */
function proposeTo(story: Story, row: number, chosen: readonly number[], keys: readonly string[]): void {
  const { core } = story.at(row)
  for (const { id } of story.cluster.replicas) if (id !== row && !chosen.includes(id)) core.linkDown(id)
  story.thrifty = true
  story.propose(row, ...keys)
  story.thrifty = false
  core.linkDown(chosen.at(-1) as number)
  story.at(row).flush()
  story.cluster.linkAll()
}

/** Proposes the instances, and returns their slots. Their PreAccepts stay in flight. */
function proposeRing(story: Story, ring: Ring): number[] {
  const { rows, proposals, firsts } = ring
  const after = (i: number) => (i + 1) % rows.length
  const slots: number[] = []
  for (const [at, i] of proposals.entries()) {
    const row = rows[i] as number
    const near = survivorsOf(ring).filter((_, j) => firsts[j] !== i && firsts[j] !== after(i))
    const chosen = [...near, ...new Set(rows)].filter((id) => id !== row).slice(0, story.at(row).core.quorums.fast - 1)
    proposeTo(story, row, chosen, [`key${i}`, `key${after(i)}`, `own${i}`])
    slots[i] = story.at(row).core.slot
    const next = proposals.slice(at + 1).find((later) => rows[later] === row)
    if (next === undefined) continue
    // The successor of this row's next instance depends on this write from the start, and so adds no earlier slot.
    const held = story.cluster.messages.splice(0)
    story.propose(row, `own${after(next)}`)
    story.cluster.deliverAll()
    story.cluster.messages = held
  }
  return slots
}

/**
 * Each survivor receives the instances in the order of the ring, and so adds each to the dependencies of the next one.
 * Then the coordinators crash. Returns the names of the instances.
 *
 * @param received called after each PreAccept, with its receiver and the number of those that it received earlier
 */
function abandonRing(story: Story, ring: Ring, received?: (id: number, earlier: number) => void): string[] {
  const { rows, firsts } = ring
  const slots = proposeRing(story, ring)
  for (const [at, to] of survivorsOf(ring).entries()) {
    for (let earlier = 0; earlier < rows.length - 1; earlier++) {
      const i = ((firsts[at] as number) + earlier) % rows.length
      story.deliver({ type: MessageType.preAccept, row: rows[i] as number, slot: slots[i] as number, to })
      received?.(to, earlier)
    }
  }
  for (const row of new Set(rows)) story.cluster.crash(row)
  story.lose()
  return rows.map((row, i) => `${row}.${slots[i]}`)
}

function undecided(story: Story, names: readonly string[]): string[] {
  return names.filter((name) => story.outcome(name) === 'undecided')
}

for (const ring of RINGS) {
  const title = `a ring of ${ring.rows.length} thrifty instances at ${ring.replicas} replicas`
  const survivor = survivorsOf(ring)[0] as number

  for (const maker of engineMakers) {
    test(`${title} is decided, and its keys can be written again (${maker.kind})`, () => {
      const story = new Story(ring.replicas, maker)
      const names = abandonRing(story, ring)
      story.propose(survivor, 'key0')
      story.settle(SETTLE_MS)
      assert.equal(undecided(story, names), [])
      assert.ok(story.at(survivor).executed.includes(`${survivor}.1`))
    })
  }

  // Release 0.3.0 counted a pre-accept that was not ok as a vote. No argument for safety uses that rule, but such votes
  // can form a cycle. It takes three coordinators that are down: with two, each row's slots would rise around it.
  test(`${title}, with the votes of 0.3.0, waits until one of its coordinators returns`, () => {
    const story = new Story(ring.replicas, wasmEngine)
    const names = abandonRing(story, ring, (id, earlier) => {
      // Release 0.3.0 responded ok to all but the first, for which the replica was not chosen.
      const record = story.at(id).journal.at(-1)?.at(-1)
      assert.is(record?.type, RecordType.pre)
      Object.assign(record as object, { ok: earlier > 0 })
    })
    for (const id of survivorsOf(ring)) story.restart(id)
    throws(() => story.settle(SETTLE_MS), /not reached/)
    assert.equal(undecided(story, names), names)
    story.cluster.restart(1)
    story.settle(SETTLE_MS)
    assert.equal(undecided(story, names), [])
  })
}

test('rows that wait for slots far ahead in each other are decided', () => {
  const story = new Story(5, wasmEngine)
  for (const row of [0, 1]) for (let slot = 1; slot <= OPEN_PER_ROW; slot++) story.propose(row, `key${row}`)
  for (const row of [0, 1]) story.propose(row, `key${1 - row}`)
  for (const sent of story.cluster.find({ type: MessageType.preAccept })) if (sent.to > 1) story.cluster.deliver(sent)
  for (const row of [0, 1]) story.cluster.crash(row)
  story.lose()
  story.settle(SETTLE_MS)
  assert.is(story.at(2).executed.length, 2 * OPEN_PER_ROW)
})

test.run()
