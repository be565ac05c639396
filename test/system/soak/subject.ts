/** The command `epaxos`, which also prints its measures as a line of JSON at each SIGUSR2. */
import { mkdirSync } from 'node:fs'
import '../../../src/cli/main.ts'
import { measure } from '../leaks/measure.ts'
import type { Sample } from './verdict.ts'

const folder = process.argv[process.argv.indexOf('--data') + 1] as string

process.on('SIGUSR2', async () => {
  // A follower does not create its directory.
  mkdirSync(folder, { recursive: true })
  const measures = await measure(folder)
  const { user, system } = process.cpuUsage()
  const sample: Sample = { ...measures, rss: process.memoryUsage.rss(), cpuMs: (user + system) / 1000 }
  console.log(JSON.stringify(sample))
})
