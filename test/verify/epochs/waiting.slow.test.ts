import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { encodeGroup } from '../../../src/consensus/execution/groups.ts'
import { onlyResult } from '../../../src/consensus/execution/results.ts'
import { encodeWatch, FROM_NOW } from '../../../src/consensus/execution/watch.ts'
import {
  ANY_REQUESTER,
  REPLICA_ITSELF,
  type ReadMode,
  type Requester,
} from '../../../src/consensus/node/base/requests.ts'
import type { EpochStart } from '../../../src/consensus/node/checkpoints/epoch-start.ts'
import { rolloverOf } from '../../../src/consensus/node/epochs/changes.ts'
import { readResult } from '../../../src/store/encoding/command-results.ts'
import { getCommand, incrementCommand } from '../../../src/store/encoding/commands.ts'
import { pageCommand } from '../../../src/store/encoding/queries.ts'
import { type Site, type Sites, withSites } from '../../support/sites/sites.ts'

const test = suite('requests wait for a change of epoch')

const LAN_MS = [0, 1, 2].map((from) => [0, 1, 2].map((to) => (from === to ? 0 : 2)))
const REQUEST_TIMEOUT_MS = 2000
const REFUSED = 'refused not_ready'

const INCREMENT = encodeGroup([incrementCommand('n', 1)])
const GET = encodeGroup([getCommand('n')])
const LIST = encodeGroup([pageCommand({ limit: 10 }, false, true)])

const rollOver = ({ runner }: Site) => runner.member.epochEnd.propose(rolloverOf(runner.node.members, runner.cluster))

/** Resolves with the value of an increment, with `done` for another request, or with the failure. */
function ask({ runner }: Site, group: Uint8Array, mode: ReadMode = 'log', requester?: Requester): Promise<string> {
  const borrowed = group.slice()
  const response = new Promise<string>((resolve) => {
    const { requests } = runner
    const textOf = (results: Uint8Array) => Buffer.from(readResult(onlyResult(results)).value).toString()
    requests.route(
      borrowed,
      mode,
      (given) => {
        if (given.outcome !== 'done') resolve(`${given.outcome} ${given.code}`)
        else resolve(group === INCREMENT ? textOf(given.results) : 'done')
      },
      mode === 'min' ? requests.token : '',
      requester,
    )
  })
  borrowed.fill(0)
  return response
}

interface Stalled extends Sites {
  readonly site: Site
  /** Resolves with the response if it arrives within `ms`. */
  within(ms: number, response: Promise<string>): Promise<unknown>
  /** Lets the change end. */
  resume(): void
}

/** Runs `body` at a site that has just started the next epoch, in which it is not ready until `resume` is called. */
function withStalledChange(body: (stalled: Stalled) => Promise<void>): Promise<void> {
  return withSites(
    async (cluster) => {
      const { sites, sleep } = cluster
      const [site] = sites
      await rollOver(site)
      while (site.runner.member.epoch === 0 || site.runner.changeWait.isCarrying) await sleep(0.1)
      const { member } = site.runner
      Object.defineProperty(member, 'notReady', { configurable: true, value: { kind: 'catching up', text: 'stalled' } })
      const within = (ms: number, response: Promise<string>) => Promise.race([response, sleep(ms)])
      const resume = () => {
        Reflect.deleteProperty(member, 'notReady')
        member.arm()
      }
      await body({ ...cluster, site, within, resume })
    },
    { roundTripMs: LAN_MS, requestTimeoutMs: REQUEST_TIMEOUT_MS },
  )
}

test('none fails across two changes in a row, and writes keep their order', () =>
  withSites(
    async ({ sites: [site], sleep }) => {
      const [counts, reads]: [Promise<string>[], Promise<string>[]] = [[], []]
      const changes = sleep(20).then(async () => {
        await site.runner.change({ kind: 'remove', id: 2 }, true)
        while (site.runner.notReady !== null) await sleep(0.1)
        await site.runner.change({ kind: 'remove', id: 1 }, true)
      })
      let whileNotReady = 0
      for (let after = 0; after < 20; await sleep(1)) {
        if (site.runner.notReady !== null) whileNotReady++
        else if (site.runner.member.epoch === 2) after++
        counts.push(ask(site, INCREMENT))
        reads.push(ask(site, GET, 'linearizable'), ask(site, LIST, 'linearizable'))
      }
      await changes
      assert.ok(whileNotReady > 0)
      assert.equal([...new Set(await Promise.all(reads))], ['done'])
      assert.equal(
        await Promise.all(counts),
        counts.map((_, at) => `${at + 1}`),
      )
    },
    { roundTripMs: LAN_MS },
  ))

test('a request that finds the replica ready does not overtake one that waits', () =>
  withStalledChange(async ({ site, sleep, resume }) => {
    const first = ask(site, INCREMENT)
    await sleep(800)
    resume()
    assert.is(site.runner.notReady, null)
    assert.equal(await Promise.all([first, ask(site, INCREMENT)]), ['1', '2'])
  }))

test('a change that takes over a second refuses those that wait, and later ones at once', () =>
  withStalledChange(async ({ site, within, resume }) => {
    const [write, poll] = [ask(site, INCREMENT), ask(site, encodeWatch(new Uint8Array(0), FROM_NOW), 'stale')]
    assert.is(await within(900, Promise.race([write, poll])), undefined)
    const late = ask(site, INCREMENT)
    assert.is(await within(105, Promise.all([write, poll, late]).then(String)), [REFUSED, REFUSED, REFUSED].join())
    assert.is(await within(0, ask(site, INCREMENT)), REFUSED)
    assert.is(await within(0, ask(site, encodeGroup([]), 'stale')), REFUSED)
    resume()
    assert.is(await ask(site, INCREMENT), '1')
  }))

test('a member that the change removes refuses at once, so that its clients fail over', () =>
  withSites(
    async ({ sites: [, , site], sleep }) => {
      const { member } = site.runner
      const change = site.runner.change({ kind: 'remove', id: 2 }, true)
      const { ended } = member.options
      Object.assign(member.options, { ended: (next: EpochStart) => void sleep(500).then(() => ended(next)) })
      while (!member.executor.closed) await sleep(0.1)
      assert.ok(site.runner.isChanging)
      assert.is(await Promise.race([ask(site, INCREMENT), sleep(0)]), REFUSED)
      await change
    },
    { roundTripMs: LAN_MS },
  ))

test('the wait counts towards the request timeout', () =>
  withStalledChange(async ({ site, sleep, within, resume }) => {
    const responses = [ask(site, INCREMENT), ask(site, GET, 'linearizable'), ask(site, LIST, 'linearizable')]
    await sleep(800)
    site.runner.member.executor.waitsForQuorum = true
    site.runner.member.outages.resumeIfConfirmed = () => {}
    Object.assign(site.runner.member.core, { read: () => {} })
    resume()
    assert.is(await within(REQUEST_TIMEOUT_MS - 900, Promise.race(responses)), undefined)
    assert.is(await within(200, Promise.all(responses).then(String)), 'unknown timeout,unknown timeout,refused timeout')
  }))

test('put-backs, weak reads and pings do not wait', () =>
  withStalledChange(async ({ site, sleep, within }) => {
    await sleep(700)
    assert.is(await within(100, ask(site, INCREMENT, 'log', REPLICA_ITSELF)), '1')
    for (const mode of ['stale', 'min'] as const) assert.is(await within(20, ask(site, GET, mode)), 'done')
    assert.is(await within(0, ask(site, encodeGroup([]), 'stale')), 'done')
  }))

for (const event of ['an outage', 'a shutdown', 'a half-close', 'a closed connection', 'a pause'] as const) {
  test(`after ${event}, a write that has waited never executes`, () =>
    withStalledChange(async ({ site, sites: [, other], sleep, within, resume }) => {
      const { runner, process } = site
      const account = runner.shared.memoryBudget.open()
      const write = ask(site, INCREMENT, 'log', { ...ANY_REQUESTER, account })
      assert.is(await within(800, write), undefined)
      if (event === 'an outage') runner.shared.listeners.outage.emit(false)
      else if (event === 'a shutdown') void runner.close()
      else if (event === 'a half-close') account.hasEnded = true
      else if (event === 'a closed connection') account.close()
      else process.blocks(300, 0)
      resume()
      assert.is(await within(event === 'a pause' ? 310 : 10, write), REFUSED)
      await sleep(500)
      assert.is(await ask(other, INCREMENT), '1')
    }))
}

for (const session of [true, false]) {
  test(`the library connects and stays connected, ${session ? 'with' : 'without'} a session`, () =>
    withStalledChange(async ({ site, sleep, resume }) => {
      const db = await site.library(session ? {} : { session })
      const counts = Promise.all([db.increment('n'), db.increment('n')])
      await sleep(900)
      resume()
      assert.equal(await counts, [1, 2])
      assert.is(site.runner.requests.responses.metrics.refused.not_ready, 0)
      await db.close()
    }))
}

test('a Redis connection is woken by the turn in which the replica is ready', () =>
  withStalledChange(async ({ site, sleep, within, resume }) => {
    const reply = site.redis().call('ping').then(JSON.stringify)
    await sleep(1510)
    resume()
    assert.match(String(await within(10, reply)), 'PONG')
  }))

test.run()
