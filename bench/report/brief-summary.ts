import { FIXED_RATE, keptUp } from '../cluster/open-loop.ts'
import type { PartResult, Row } from '../harness/result.ts'
import { cellText } from '../harness/table.ts'

/** Returns the five lines that end the default run, from the brief results of `engine` and `cluster`. */
export function briefSummary(results: readonly PartResult[]): string[] {
  const resultOf = (name: string) => results.find(({ part }) => part === name) as PartResult
  const { machine, versions, tables } = resultOf('cluster')
  const [one, , saturation, fixed] = tables.durableWrites as [Row, Row, Row, Row]
  const engine = resultOf('engine').tables.engines?.find((row) => row.job === 'order, per edge' && row.inFlight === 100)
  const cores = `${machine.cores} ${machine.cores === 1 ? 'core' : 'cores'} of ${machine.cpu}`
  const atFixedRate = keptUp(FIXED_RATE, fixed) ? latencyOf(fixed) : `not sustained, ${throughputOf(fixed)}`
  return [
    `epaxos ${versions.epaxos}, Node ${versions.node}: three replicas and their clients on ${cores}.`,
    `One durable write in flight per replica: ${latencyOf(one)}.`,
    `${cellText(FIXED_RATE)} durable writes/s at a fixed rate, through one replica: ${atFixedRate}.`,
    `Saturation, with batching: ${throughputOf(saturation)}.`,
    `The WebAssembly engine orders ${cellText(engine?.jsRatio)}× as fast as its JavaScript translation.`,
  ]
}

function throughputOf(row: Row): string {
  return `${cellText(row.commandsPerSecond)} durable writes/s, ${latencyOf(row)}`
}

function latencyOf({ commandsPerSecond, p50Ms, p99Ms, failed }: Row): string {
  const latency = commandsPerSecond === 0 ? 'none completed' : `median ${cellText(p50Ms)} ms, p99 ${cellText(p99Ms)} ms`
  return failed === 0 ? latency : `${latency}, ${cellText(failed)} failed`
}
