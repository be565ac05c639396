import * as assert from 'uvu/assert'
import { withSites } from '../../../support/sites/sites.ts'
import { suite } from '../../../support/suite.ts'
import type { RedisCommand } from '../../../verify/simulator/applications/redis-client.ts'
import { times } from '../connection/pipelines.ts'

const test = suite('messages that arrive while a write is in flight, before a reset')

/** On a LAN, a connection has one group in flight, so later input is not planned. */
const LAN = { roundTripMs: times(3, (from) => times(3, (to) => (from === to ? 0 : 1))), requestTimeoutMs: 400 }

const commandsOf = (lines: string): RedisCommand[] => lines.split('; ').map((line) => line.split(' '))

interface Case {
  readonly first: RedisCommand[]
  readonly later: string
  readonly messages: string[]
  readonly stored?: string | null
  readonly syncMs?: number
}

const INCR = commandsOf('INCR k')

const LARGE = 'm'.repeat(300_000)

const CASES: Record<string, Case> = {
  'they are sent': { first: INCR, later: 'PUBLISH news 1; publish news 2', messages: ['1', '2'] },
  'they follow those of the write': {
    first: commandsOf('MULTI; INCR k; PUBLISH news 1; EXEC'),
    later: 'PUBLISH news 2',
    messages: ['1', '2'],
  },
  'they are sent if the write outlasts its timeout': {
    first: INCR,
    later: 'PUBLISH news 1',
    messages: ['1'],
    syncMs: 500,
  },
  'a large one is sent': { first: INCR, later: `PUBLISH news ${LARGE}`, messages: [LARGE] },
  'an invalid one is skipped': { first: INCR, later: 'PUBLISH news; PUBLISH news 1', messages: ['1'] },
  'none is sent behind a write that is dropped': {
    first: INCR,
    later: 'PUBLISH news 1; INCR k; PUBLISH news 2',
    messages: ['1'],
  },
  'none is sent from an open transaction': {
    first: commandsOf('INCR k; MULTI'),
    later: 'PUBLISH news 1',
    messages: [],
  },
  'none is sent behind QUIT': { first: commandsOf('INCR k; QUIT'), later: 'PUBLISH news 1', messages: [] },
  'none is sent behind a script that would have to be repeated': {
    first: [['EVAL', "redis.call('incr', 'k')", 0]],
    later: 'PUBLISH news 1',
    messages: [],
    stored: null,
  },
}

for (const [name, { first, later, messages, stored = '1', syncMs = 20 }] of Object.entries(CASES)) {
  test(name, () =>
    withSites(async ({ sites, sleep, addedSyncMs }) => {
      const subscribers = sites.map((site) => site.redis())
      for (const subscriber of subscribers) await subscriber.call('SUBSCRIBE', 'news')
      const redis = sites[0].redis()
      addedSyncMs.fill(syncMs)
      void redis.pipeline(first)
      await sleep(5)
      void redis.pipeline(commandsOf(later))
      await sleep(5)
      redis.reset()
      await sleep(syncMs)
      addedSyncMs.fill(0)
      await sleep(2000)
      assert.is(await sites[0].redis().call('GET', 'k'), stored)
      for (const subscriber of subscribers) assert.equal(subscriber.messages, messages)
    }, LAN),
  )
}

test.run()
