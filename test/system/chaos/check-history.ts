/**
 * Rechecks the histories of chaos runs: `npm run check-history -- FILE…`. Exits with 1 if one is not
 * linearizable, and with 2 if there is nothing to check.
 */
import { check } from '../../verify/linearizability/checker.ts'
import { keyValueModel } from '../../verify/simulator/workloads/key-value-model.ts'
import { readHistory } from './history-file.ts'

function refuse(message: string): never {
  console.error(message)
  process.exit(2)
}

if (process.argv.length === 2) refuse('usage: npm run check-history -- FILE…')
for (const path of process.argv.slice(2)) {
  const history = readHistory(path)
  if (history.length === 0) refuse(`${path}: no operations`)
  const verdict = check(keyValueModel, history)
  console.log(`${path}: ${history.length} operations, ${verdict.linearizable ? '' : 'NOT '}linearizable`)
  if (verdict.linearizable) continue
  console.log(verdict.window)
  process.exitCode = 1
}
