import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { outputOf } from '../../support/installed.ts'

const test = suite('the ledger example')

const ROOT = join(import.meta.dirname, '../../..')

// packaging/pack-ledger.campaign.test.ts runs its processes.
const node = (...args: string[]) =>
  outputOf(join(ROOT, 'examples/ledger'), [process.execPath, ...args]).catch(({ stdout, message }) => {
    throw new Error(`${stdout}${message}`)
  })

test('compiles as strict TypeScript, and passes its own tests', async () => {
  await node(join(ROOT, 'node_modules/typescript/bin/tsc'), '-p', '.')
  assert.match(await node('--test-reporter=tap', 'commands.test.ts'), /^# pass 2$/m)
})

test.run()
