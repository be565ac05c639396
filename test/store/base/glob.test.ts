import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { effortOf, matches } from '../../../src/store/base/glob.ts'
import { freshSeed, Random } from '../../support/random.ts'

const test = suite('Redis glob patterns')
const seed = freshSeed()

const PARTS = ['*', '*', '?', 'a', 'b', 'ab', '[ab]', '[^a]', '[a-c]', '\\*', '\\a', '*a']
const EXPRESSIONS: Readonly<Record<string, string>> = { '*': '.*', '?': '.', '*a': '.*a' }

test('match what the same regular expressions match', () => {
  const random = new Random(seed)
  for (let run = 0; run < 20_000; run++) {
    const parts = Array.from({ length: random.below(7) }, () => random.pick(PARTS))
    const text = Array.from({ length: random.below(9) }, () => random.pick(['a', 'b', 'c', '*'])).join('')
    const expected = new RegExp(`^${parts.map((part) => EXPRESSIONS[part] ?? part).join('')}$`).test(text)
    const found = matches(Buffer.from(parts.join('')), Buffer.from(text))
    assert.is(found, expected, `EPAXOS_SEED=${seed}: ${parts.join('')} and ${text}`)
  }
})

test('take long only between two stars', () => {
  const efforts = ['', 'a', 'abc*', 'abc*def', 'a*b*c', '*[*]*', '*\\**'].map((text) => effortOf(Buffer.from(text)))
  assert.equal(efforts, [0, 0, 0, 0, 2, 4, 3])
})

test.run()
