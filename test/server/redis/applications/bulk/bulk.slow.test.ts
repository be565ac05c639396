import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LiveCluster } from '../../../../live/cluster.ts'
import { Cli } from '../../../../support/cli.ts'
import { programs } from '../programs.ts'

const test = suite('BullMQ with many jobs at once')
const node = programs['.mjs']

/** Like those of the queues: one command keeps each replica busy for so long that it needs a core of its own. */
const onDemand = node && process.env.EPAXOS_JOBS !== undefined ? test : test.skip

async function output(cluster: LiveCluster, kind: 'delayed' | 'flow', count: number): Promise<string> {
  const args = [join(import.meta.dirname, 'bullmq.mjs'), `127.0.0.1:${cluster.redisPort(0)}`, kind, String(count)]
  const { stdout, stderr } = await new Cli(args, {}, [node as string]).exited()
  assert.is(stderr, '')
  return stdout
}

// The order matters: three replicas that share two cores, and have never run a script, take more than a second for the
// flow. Its client may then receive `UNKNOWN`.
onDemand('2,000 delayed jobs that are due at once are done, and then a flow of 1,000: each job once', async () => {
  await LiveCluster.use({}, async (cluster) => {
    assert.match(await output(cluster, 'delayed', 2000), /^2000 done, 2000 different,/)
    assert.is(await output(cluster, 'flow', 1000), '1000 done, 1000 different, the last one is 0\n')
  })
})

test.run()
