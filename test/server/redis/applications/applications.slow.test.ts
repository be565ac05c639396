import { join, parse } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli } from '../../../support/cli.ts'
import { until } from '../../../support/until.ts'
import { LiveCluster } from '../../../system/live/cluster.ts'
import { applicationsIn, clientsOf, killTheirs, languageOf } from './programs.ts'

const test = suite('unmodified Redis applications')
const FOLDER = import.meta.dirname

/** The iterations that each application completes before its replica is killed, and after each kill. */
const TIMES = 5

interface Run {
  readonly cli: Cli
  /** Its output before the first kill, between the kills, and after the second one. */
  readonly output: string[]
}

const files = applicationsIn(FOLDER)
const runs = new Map<string, Run>()
/** The number of clients of each replica before the first kill. */
let atWork: readonly number[]

const timesDone = (output: string) => output.match(/^done/gm)?.length ?? 0

/** Waits until each application has completed that many more iterations, or has exited. */
async function goOn(): Promise<void> {
  const wanted = [...runs.values()].map(({ cli }) => ({ cli, times: timesDone(cli.stdout) + TIMES }))
  const haveDone = () => wanted.every(({ cli, times }) => cli.ended || timesDone(cli.stdout) >= times)
  // Those that hang are found by their own tests.
  await until(haveDone, 'all applications').catch(() => {})
  for (const { cli, output } of runs.values()) output.push(cli.stdout.slice(output.join('').length))
}

test.before(() =>
  LiveCluster.use({}, async (cluster) => {
    const addresses = cluster.ids.map((id) => `127.0.0.1:${cluster.redisPort(id)}`)
    for (const file of files) {
      const program = languageOf(file).interpreter
      runs.set(file, { cli: new Cli([join(FOLDER, file), ...addresses], {}, [program]), output: [] })
    }
    await goOn()
    atWork = await clientsOf(cluster)
    await cluster.stop(0)
    await goOn()
    cluster.start(0)
    await cluster.allReady()
    await killTheirs(cluster)
    await goOn()
    await Promise.all([...runs.values()].map(({ cli }) => (cli.ended ? null : cli.kill())))
  }),
)

// The distribution of a few clients would say little.
if (files.length >= 10) {
  test('nearly all work with the replica that is killed', () => {
    const [first = 0, ...others] = atWork
    assert.ok(first > 2 * others.reduce((sum, count) => sum + count), `${atWork}`)
  })
}

for (const file of files) {
  const { name } = parse(file)
  const title = `${name} goes on at another replica when its own one is killed, and then the next one`
  test(title, () => {
    const { cli, output } = runs.get(file) as Run
    const after = output.slice(1).join('')
    const pauses = Array.from(after.matchAll(/^done after (\d+) ms/gm), ([, ms]) => Number(ms))
    const failures = new Set(after.match(/^failed: .*/gm)?.map((line) => line.slice(0, 200)))
    console.log([`${name}: at most ${Math.max(...pauses)} ms without a reply`, ...failures].join('\n  '))
    assert.is(cli.stderr, '')
    assert.ok(output.length === 3 && output.every((part) => timesDone(part) >= TIMES), cli.stdout.slice(-1000))
  })
}

test.run()
