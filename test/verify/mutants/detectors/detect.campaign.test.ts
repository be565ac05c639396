import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { STORIES } from '../../epochs/stories.ts'
import { OPENINGS } from '../../model-checker/openings.ts'
import { readOptions } from '../../model-checker/options.ts'
import { search } from '../../model-checker/search.ts'
import { MUTANTS } from '../list.ts'
import { NEW_COMMAND, RELEASE_COMPARISON } from '../replica/formats.ts'
import { detect } from './detect.ts'

const test = suite('the detectors of mutants')

const RECOVERY_TEST = { by: 'test', file: 'core/protocol/recovery.test.ts' } as const

test('no detector kills the unchanged source', async () => {
  const simulated = await detect({ name: '', patches: [], detector: { by: 'simulator' } }, 0.05)
  assert.not.ok(simulated.killed, simulated.verdict)
  assert.not.match(simulated.effort, /^0 seeds/)
  const [story] = Object.keys(STORIES) as [string]
  const changed = await detect({ name: '', patches: [], detector: { by: 'story', story } }, 0.05)
  assert.not.ok(changed.killed, changed.verdict)
  const checked = await detect({ name: '', patches: [], detector: { by: 'model-check', bounds: '--limit 2000' } }, 1)
  assert.not.ok(checked.killed, checked.verdict)
  assert.ok(Number.parseInt(checked.effort, 10) >= 2000, checked.effort)
  const tested = await detect({ name: '', patches: [], detector: RECOVERY_TEST }, 1)
  assert.not.ok(tested.killed, tested.verdict)
  assert.is.not(tested.effort, '0 tests')
})

test('a command that is added with `since` is as unknown in older formats as it is to their releases', async () => {
  const detector = { by: 'test', file: RELEASE_COMPARISON } as const
  // The whole comparison runs, which takes minutes for each release.
  const { killed, verdict } = await detect({ name: '', patches: [NEW_COMMAND], detector }, 20)
  assert.not.ok(killed, verdict)
})

test('a patch that names an undefined variable does not count as killed', async () => {
  const from = 'export function quorums('
  const to = 'export const quorums = () => missing\nfunction replaced('
  const patches = [{ file: 'core/protocol/quorums.ts', from, to }]
  const result = await detect({ name: '', patches, detector: RECOVERY_TEST }, 1).catch((error) => error)
  assert.match(`${result}`, /invalid patch: .*missing is not defined/)
})

test('a failed system call does not count as killed', async () => {
  const from = 'export function quorums('
  const to = "export const quorums = () => process.chdir('missing')\nfunction replaced("
  const patches = [{ file: 'core/protocol/quorums.ts', from, to }]
  const result = await detect({ name: '', patches, detector: RECOVERY_TEST }, 1).catch((error) => error)
  assert.match(`${result}`, /a system call failed, and no check: .*ENOENT/)
})

test('no opening of the model checker violates anything by itself', () => {
  const names = Object.keys(OPENINGS).filter((opening) => opening !== 'seven')
  for (const name of names) {
    const mutant = MUTANTS.find(({ detector }) => detector.by === 'model-check' && detector.bounds.includes(name))
    assert.ok(mutant?.detector.by === 'model-check', `${name} is of use`)
    const { bounds, opening } = readOptions(mutant.detector.bounds.split(' '))
    const { violation, states } = search(bounds, { states: 2000, minutes: 1 }, {}, opening)
    assert.is(violation, null, name)
    assert.ok(states >= 2000, `${name}: ${states} states`)
  }
})

test.run()
