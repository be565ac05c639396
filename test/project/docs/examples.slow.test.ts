import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { reservePortRange } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'

const test = suite('the examples')

const EXAMPLES = join(import.meta.dirname, '../../../examples')

/** Runs an example and returns the lines that it printed. */
async function outputOf(example: string, args: readonly (string | number)[] = []): Promise<string[]> {
  const { stdout } = await promisify(execFile)(process.execPath, [join(EXAMPLES, example), ...args.map(String)])
  return stdout.trimEnd().split('\n')
}

test('engine.mjs orders a dependency cycle, and both engines agree', async () => {
  assert.equal(await outputOf('engine.mjs'), [
    '0.1 writes x: local dependencies [0,0,0]',
    '1.1 writes x: local dependencies [1,0,0]',
    '2.1 writes y: local dependencies [0,0,0]',
    'commit 0.1 with [0,1,0]: executes nothing',
    'commit 2.1 with [0,0,0]: executes {2.1}',
    'commit 1.1 with [1,0,0]: executes {0.1, 1.1}',
    'both engines executed 300 random instances in the same order',
  ])
})

const withBullMq = requiring(test, 'packages of examples/bullmq')

withBullMq('bullmq/queue.mjs completes every job although its replica is killed', async () => {
  const port = await reservePortRange(9)
  const ports = ['--client-port', port, '--peer-port', port + 3, '--redis-port', port + 6]
  assert.equal(await outputOf('bullmq/queue.mjs', ports), [
    'added 100 jobs',
    'killed replica 0 after 50 jobs',
    'completed 100 of 100 jobs',
  ])
})

test.run()
