import * as assert from 'uvu/assert'
import { MemberState } from '../../../../src/consensus/node/member/member-state.ts'
import { Pace } from '../../../../src/consensus/node/member/turns.ts'
import { VirtualTime } from '../../../../src/testing/memory/virtual-time.ts'
import { suite } from '../../../support/suite.ts'
import { SimulatedProcess } from '../../../verify/simulator/cluster/process.ts'

const test = suite('the pace of a member')

test('polling continues while a client sends sequential requests, and stops when none is pending', async () => {
  const time = new VirtualTime()
  const clock = new SimulatedProcess(time, { rate: 1, turnMs: 0 })
  let polls = 0
  let isOpen = false
  const core = {
    get dueMs() {
      return isOpen ? 0 : clock.now() + 100
    },
    beginCalm: () => {},
    endCalm: () => {},
  }
  const poll = () => {
    polls++
  }
  const pace: Pace = new Pace({ clock, core, parts: [], turn: () => pace.adjust(), poll, state: new MemberState() })
  pace.start()
  for (let ms = 0; ms < 1000; ms++) {
    isOpen = ms % 2 === 0
    pace.adjust()
    await time.run(time.now + 0.5)
  }
  assert.ok(polls >= 15, `${polls} polls in 500 ms`)
  isOpen = false
  pace.adjust()
  await time.run(time.now + 1000)
  const before = polls
  await time.run(time.now + 1000)
  assert.ok(polls - before <= 11, `${polls - before} polls in a second in which nothing is open`)
  pace.stop()
  await time.run(time.now + 1000)
  const stopped = polls
  await time.run(time.now + 1000)
  assert.is(polls, stopped)
})

test.run()
