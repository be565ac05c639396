import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withSites } from '../../../support/sites/sites.ts'
import { LaboriousStore, working } from '../../../support/store/laborious-store.ts'
import { checkLongRequest, type LongRequest } from './resending-client.ts'

const test = suite('a client that resends gets a reply')

const RAISED = { workMs: 2000, limitMs: 7000, slowdowns: [3, 3, 3], isContended: false }

const PREFIXES: Readonly<Record<LongRequest['kind'], string>> = {
  'a write': 'OK OK',
  'a write that grows': 'OK OK',
  'a write that grows, behind another': 'TRYAGAIN OK',
  'a write with an undeclared key': 'TRYAGAIN OK',
  'a transaction with an undeclared key': 'TRYAGAIN OK',
  'a read with an undeclared key': 'TRYAGAIN OK',
  'a pop': 'OK OK',
}

async function prefixesOf(request: LongRequest): Promise<string> {
  return (await checkLongRequest(request)).map((outcome) => outcome.split(' ')[0]).join(' ')
}

for (const isAcrossRegions of [false, true]) {
  const where = isAcrossRegions ? 'across regions' : 'on a LAN'

  for (const [kind, prefixes] of Object.entries(PREFIXES) as [LongRequest['kind'], string][]) {
    test(`${kind} takes 6 s under a raised limit, ${where}`, async () => {
      assert.is(await prefixesOf({ ...RAISED, kind, isAcrossRegions }), prefixes)
    })
  }

  test(`a write on credit is an outage, and is not applied again, ${where}`, async () => {
    assert.is(await prefixesOf({ ...RAISED, kind: 'a write', workMs: 1000, limitMs: 325, isAcrossRegions }), 'OK ERR')
  })

  test(`even the trial is an outage, ${where}`, async () => {
    const request = { ...RAISED, kind: 'a write', slowdowns: [50, 50, 50], isAcrossRegions } as const
    assert.is(await prefixesOf(request), 'TRYAGAIN TRYAGAIN')
  })
}

test('a write on credit that reaches many undeclared namespaces needs only one more attempt', async () => {
  const request = { ...RAISED, workMs: 1200, limitMs: 325, slowdowns: [1, 1, 1], isAcrossRegions: false }
  assert.is(await prefixesOf({ ...request, kind: 'a write with an undeclared key' }), 'OK ERR')
})

test('a long read is in flight behind a pop', () =>
  withSites(
    async ({ sites: [site] }) => {
      const client = site.redis()
      await client.call('rpush', 'jobs', 'a')
      const replies = [client.call('lpop', 'jobs'), client.call('eval_ro', 'return 1', '0', working(300))]
      assert.equal(await Promise.all(replies), ['a', 1])
    },
    { storeOf: (_, process) => new LaboriousStore(10, (ms) => process.blocks(ms)) },
  ))

test.run()
