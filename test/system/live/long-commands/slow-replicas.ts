import { fileURLToPath } from 'node:url'
import { programLine } from '../../../support/program.ts'
import type { LiveOptions } from '../cluster.ts'

const REPLICA = await programLine(fileURLToPath(new URL('./replica.ts', import.meta.url)))

/** Replicas whose long commands report `workMs` of work, and take the time given for each. */
export function slowReplicas(workMs: number, takesMs: readonly number[]): LiveOptions {
  return { program: (id) => [process.execPath, ...REPLICA, `${workMs}`, `${takesMs[id]}`] }
}
