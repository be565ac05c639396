import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Core } from '../../../src/core/protocol/core.ts'
import { type Action, linkOf, MAX_ACTIONS, MAX_LINK, readLink } from '../../../src/tools/playground/actions.ts'
import type { Chapter } from '../../../src/tools/playground/chapters/chapter.ts'
import { CHAPTERS } from '../../../src/tools/playground/chapters/index.ts'
import { Tour } from '../../../src/tools/playground/chapters/tour.ts'
import { MAX_TEXT } from '../../../src/tools/playground/command.ts'
import { MAX_COMMANDS } from '../../../src/tools/playground/run.ts'
import { throws } from '../../support/throws.ts'
import { act, begin, propose, put, settle } from './worlds.ts'

const test = suite('links to a run')

const ALL: readonly Action[] = [
  propose(0, put('a.b_c-~', "%ö ’😀'")),
  ...[propose(1, put('k', '')), propose(2, { kind: 'get', key: 'k' }), propose(0, { kind: 'increment', key: 'n' })],
  ...[{ kind: 'step' } as const, { kind: 'step' } as const, { kind: 'by-hand' } as const, { kind: 'step' } as const],
  ...[{ kind: 'by-itself' } as const, { kind: 'deliver', message: 12 } as const, { kind: 'hold', message: 3 } as const],
  ...[{ kind: 'drop', message: 4 } as const, { kind: 'crash', replica: 2 } as const],
  ...[{ kind: 'restart', replica: 2 } as const, { kind: 'recover', replica: 1, row: 0, slot: 7 } as const],
]

test('every action is in the link, and is read again', () => {
  for (const setup of [{ replicas: 3, rule: 'present' } as const, { replicas: 5, rule: 'old' } as const]) {
    const link = linkOf(setup, ALL)
    assert.match(link, /^[\w%.-]+$/)
    assert.equal(readLink(link), { setup, actions: ALL })
  }
})

test('the link of the longest run can be read', () => {
  const text = '😀'.repeat(MAX_TEXT)
  const commands = Array.from({ length: MAX_COMMANDS }, () => propose(0, put(text, text)))
  const others = Array.from(
    { length: MAX_ACTIONS - MAX_COMMANDS },
    (_, i) => ({ kind: 'drop', message: 10_000 + i }) as const,
  )
  const actions = [...commands, ...others]
  assert.equal(readLink(linkOf({ replicas: 5, rule: 'old' }, actions)).actions, actions)
})

const UNREADABLE: readonly [link: string, why: RegExp][] = [
  ['run-4', /starts with “run-4”/],
  ['three-little-pigs', /starts with/],
  ['run-3_z1', /invalid action “z1”/],
  ['run-3_d', /invalid action “d”/],
  ['run-3_d01', /invalid action “d01”/],
  ['run-3_d7.8', /invalid action “d7.8”/],
  ['run-3_c3', /invalid action “c3”/],
  ['run-3_t1.0', /invalid action/],
  ['run-3_t1.a.b', /invalid action/],
  ['run-3_p0.%E0%A4%A', /invalid text/],
  ['run-3_p0.k.much-too-long-a-value', /at most 12 characters/],
  ['run-3__', /invalid action “”/],
  ['run-3_s999', /more than 500 actions/],
  [`run-3_${'h_'.repeat(MAX_LINK)}`, /more than 16000 characters/],
]

for (const [link, why] of UNREADABLE) {
  test(`a link that cannot be read gets a message: ${link.slice(0, 30)}`, () => {
    throws(() => readLink(link), ['malformed', why])
  })
}

test('a reader who opens a link sees the run; a wrong one leads to the first chapter, with a message', async () => {
  const run = await begin()
  act(run, propose(0, put('color', 'red')))
  settle(run)
  const tour = new Tour({ present: Core, old: Core })
  const link = linkOf(run.lab.setup, run.actions)
  assert.is(await tour.open(link), null)
  assert.equal(tour.run.world.history.events, run.world.history.events)
  assert.is(tour.link, link)
  assert.match((await tour.open(`${link}_d99`)) ?? '', /cannot be followed beyond its action 7: .* another version/)
  assert.equal([tour.chapter?.name, tour.run.world.requests.length], ['one-command', 1])
  assert.match((await tour.open('nowhere')) ?? '', /cannot be read/)
})

test('a link to a chapter opens its step; a user action there leaves the script', async () => {
  const tour = new Tour({ present: Core, old: Core })
  assert.is(await tour.open('conflict.3'), null)
  assert.equal([tour.chapter?.name, tour.beat, tour.link], ['conflict', 2, 'conflict.3'])
  await tour.next()
  assert.is(tour.pending.length, 4)
  assert.is(tour.do({ kind: 'crash', replica: 1 }), null)
  assert.match(tour.link, /^run-3_p0\.color\.red_p2\.color\.blue_s5_c1$/)
  assert.ok(tour.isTakenOver)
  await tour.goTo(CHAPTERS[2] as Chapter, 0)
  assert.equal([tour.isTakenOver, tour.link], [false, 'conflict'])
})

test.run()
