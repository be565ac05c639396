import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withFolder } from '../../support/cli.ts'
import { readOptions } from '../runner/options.ts'
import { findTests, tierOf } from '../runner/selection.ts'
import { KNOWN_FAILURE, runParts } from './campaign.ts'
import { PARTS } from './parts.ts'

const test = suite('the campaign')

function selectedBy(args: readonly string[]): string[] {
  const options = readOptions(args)
  return findTests(options).filter((file) => options.tiers.includes(tierOf(file)))
}

test('every step selects tests, and every file of the campaign tier belongs to a part', () => {
  const steps = PARTS.flatMap((part) => part.steps).filter(({ program }) => program === 'test/run.ts')
  const unreached = new Set(selectedBy(['--tiers', 'campaign']))
  for (const { args } of steps) {
    const files = selectedBy(args)
    assert.ok(files.length > 0, `selects nothing: ${args.join(' ')}`)
    for (const file of files) unreached.delete(file)
  }
  assert.equal([...unreached], [])
})

test('a failing step fails its part, which says how to repeat it; later parts still run, with the seed', () =>
  withFolder(async (folder) => {
    const program = join(folder, 'expects-seed.mjs')
    writeFileSync(program, 'process.exitCode = process.env.EPAXOS_SEED === process.argv[2] ? 0 : 1')
    const part = (name: string, ...seeds: string[]) => ({
      name,
      summary: '',
      steps: seeds.map((seed) => ({ program, args: [seed] })),
    })
    const lines: string[] = []
    const verdicts = await runParts([part('bad', '8', '7'), part('good', '7')], 7, (line) => lines.push(line))
    assert.equal(verdicts, ['FAILED', 'ok'])
    assert.match(lines.join('\n'), /== good: commit \S+, seed 7,/)
    assert.match(lines.join('\n'), /FAILED +bad: npm run campaign -- bad --seed 7\n.* ok +good$/)
  }))

test('a known failure is reported apart, and hides no other failure of its part', async () => {
  const part = (name: string, ...codes: number[]) => ({
    name,
    summary: '',
    steps: codes.map((code) => ({ program: '--eval', args: [`process.exitCode = ${code}`] })),
  })
  const lines: string[] = []
  const parts = [part('old', KNOWN_FAILURE), part('new', 1, KNOWN_FAILURE)]
  assert.equal(await runParts(parts, 7, (line) => lines.push(line)), ['known', 'FAILED'])
  assert.match(lines.join('\n'), /known +old: npm run campaign -- old --seed 7\n/)
})

test.run()
