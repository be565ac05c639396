import { suite } from 'uvu'
import { some } from '../../../support/volumes.ts'
import { checkLargeValues, type LargeValues } from './large-values.ts'

const test = suite('large values on slow links')

const TOKYO: LargeValues = { members: 3, author: 2, count: 1, valueBytes: 1e6, transferMs: 3000, fault: 'none' }

const CASES: Readonly<Record<string, Partial<LargeValues>>> = {
  'one value delays no small request, and crosses each link once': {},
  'a value that takes longer than any retry is not recovered': { transferMs: 12_000 },
  'more values than the links can carry leave room for small writes': { count: 24, transferMs: 1300 },
  'values that take no turns leave room for small writes too': { count: 24, transferMs: 1300, isEmbedded: true },
  'a value from the forwarding target delays no contended key': { author: 0 },
  'five members wait for the transfer that a quorum needs': { members: 5 },
  'a crash during a transfer fails no small request elsewhere': { fault: 'crash' },
  'five members recover a value that only one of them has': { members: 5, fault: 'crash' },
  'a value is sent again after its link was reset': { fault: 'reset' },
}

for (const [title, changes] of some('large values on slow links', Object.entries(CASES), 4)) {
  test(title, () => checkLargeValues({ ...TOKYO, ...changes }))
}

test.run()
