/** `npm run cost`: prints what a command costs, and compares that with the baseline, or saves it. */
import { writeFileSync } from 'node:fs'
import { Command } from 'commander'
import { BASELINE, type Cost, countCosts, readBaseline, regressionsOf } from './count.ts'

const { save: reason, functions } = new Command('npm run cost --')
  .option('--save <reason>', 'replace the baseline, and say why the costs have changed')
  .option('--functions', 'list the calls of each function, for a diff between two commits')
  .parse()
  .opts<{ save?: string; functions?: true }>()

const costs: Record<string, Cost> = {}
const regressions: string[] = []
for await (const counted of countCosts()) {
  const { load, cost, calls } = counted
  costs[load] = cost
  if (reason === undefined) regressions.push(...regressionsOf(counted, readBaseline()))
  if (functions) for (const [name, count] of [...calls].sort()) console.log(`${load}: ${name} ${count.toFixed(1)}`)
}
console.table(costs)
for (const regression of regressions) console.error(regression)
if (reason !== undefined) writeFileSync(BASELINE, `${JSON.stringify({ reason, costs }, null, 2)}\n`)
process.exitCode = regressions.length > 0 ? 1 : 0
