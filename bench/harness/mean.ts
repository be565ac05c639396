import { Bench, type FnOptions, type Statistics } from 'tinybench'

interface Options extends Pick<FnOptions, 'beforeEach' | 'afterEach'> {
  readonly smoke: boolean
  readonly brief?: boolean
  readonly warmupMs?: number
}

/**
 * The mean time of one call in ms, without what is done around it. (Not from the throughput of tinybench 6: that is
 * the mean of the rates of single calls, which one short call can raise a thousandfold.)
 */
export function meanMs(call: () => void, options: Options): number {
  return latencyOf(call, options).mean
}

/**
 * The least time of one call in ms, without what is done around it: for pure computation, whatever else the machine
 * does meanwhile.
 */
export function minMs(call: () => void, options: Options): number {
  return latencyOf(call, options).min
}

function latencyOf(call: () => void, { smoke, brief, warmupMs = 100, ...hooks }: Options): Statistics {
  const bench = new Bench({
    time: smoke ? 2 : brief ? 100 : 300,
    warmupTime: smoke ? 0 : warmupMs,
    iterations: 3,
    warmupIterations: 1,
    throws: true,
  })
  const [task] = bench.add('', call, { ...hooks, async: false }).runSync()
  if (task === undefined || !('latency' in task.result)) throw new Error('tinybench did not finish')
  return task.result.latency
}
