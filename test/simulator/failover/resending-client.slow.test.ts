import { suite } from 'uvu'
import * as assert from 'uvu/assert'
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
  'a pop': 'TRYAGAIN TRYAGAIN',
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

test.run()
