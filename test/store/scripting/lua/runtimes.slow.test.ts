import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { NODES } from '../../../support/nodes.ts'
import { programLine } from '../../../support/program.ts'
import { freshSeed } from '../../../support/random.ts'
import { requiring } from '../../../support/requirements.ts'

const test = suite('scripts on other runtimes')

requiring(test, 'an older Node')('replies and charges depend neither on Node nor on its compiler', async () => {
  const args = [...(await programLine(join(import.meta.dirname, 'endings.ts'))), `${freshSeed()}`]
  const [first, ...others] = NODES.flatMap((node) =>
    ['--liftoff-only', '--no-liftoff'].map((flag) =>
      execFileSync(node, [flag, ...args], { env: {}, encoding: 'utf8' }),
    ),
  )
  assert.match(first as string, '-nan')
  for (const other of others) assert.is(other, first)
})

test.run()
