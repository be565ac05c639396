import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LiveCluster } from '../../../live/cluster.ts'
import { Cli } from '../../../support/cli.ts'
import { programs } from '../programs.ts'

const test = suite('BullMQ with many jobs at one moment')
const node = programs['.mjs']
const ifThere = node ? test : test.skip

async function said(kind: 'delayed' | 'flow', count: number): Promise<string> {
  let text = ''
  // A busy machine is no reason for an error.
  await LiveCluster.use({ flags: ['--request-timeout-ms', '30000'] }, async (cluster) => {
    const args = [join(import.meta.dirname, 'bullmq.mjs'), `127.0.0.1:${cluster.redisPort(0)}`, kind, String(count)]
    const { code, stdout, stderr } = await new Cli(args, {}, [node as string]).exited()
    assert.is(code, 0, stderr)
    if (stderr !== '') console.log(stderr)
    text = stdout
  })
  return text
}

ifThere('2,000 delayed jobs that are due at once are done', async () => {
  assert.match(await said('delayed', 2000), /^2000 done,/)
})

ifThere('a flow of 1,000 jobs is done, and the one that waits for the others last', async () => {
  assert.is(await said('flow', 1000), '1000 done, 999 before the first one\n')
})

test.run()
