import { readdirSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { extra } from '../../scripts/extras/extras.ts'
import { CommandMaker, Lane, Latencies, zipfian } from '../../src/cli/bench/load.ts'
import type { BenchResult } from '../../src/cli/bench/run.ts'
import type { Connection } from '../../src/client/connection/connection.ts'
import { GroupReader } from '../../src/consensus/execution/group-reader.ts'
import { LATEST_FORMAT } from '../../src/store/base/format.ts'
import { checkCommand } from '../../src/store/commands/operations.ts'
import { killAllCli, runCli, withFolder } from '../support/cli.ts'
import { freshSeed, Random } from '../support/random.ts'
import { until } from '../support/until.ts'
import { LiveCluster } from '../system/live/cluster.ts'

const test = suite('epaxos bench')

test.after(killAllCli)

async function measure(folder: string, ...args: string[]): Promise<BenchResult> {
  const short = ['--warmup', '0.2', '--seconds', '0.6', '--data', folder, '--json']
  const { code, stdout, stderr } = await runCli(['bench', ...short, ...args])
  assert.is(code, 0, stdout + stderr)
  return JSON.parse(stdout) as BenchResult
}

test('measures a cluster of its own, with and without sessions, and leaves nothing behind', () =>
  withFolder(async (folder) => {
    const few = await measure(folder, '--outstanding', '1', '--no-sessions', '--journal', 'lmdb')
    assert.is(few.sessions, false)
    assert.equal([few.durability, few.journal], ['fsync', 'lmdb'])
    const many = await measure(folder, '--outstanding', '100', '--durability', 'memory', '--conflicts', '100')
    assert.equal([many.durability, many.journal], ['memory', 'none'])
    for (const { commands, commandsPerSecond, latencyMs, cpuMicrosPerCommand, fastPathRatio, fast, slow } of [
      few,
      many,
    ]) {
      assert.ok(commands > 0 && commandsPerSecond > 0)
      assert.ok(latencyMs.p50 > 0 && latencyMs.p50 <= latencyMs.p99)
      assert.ok((cpuMicrosPerCommand ?? 0) > 0)
      assert.is(fastPathRatio, Number((fast / (fast + slow)).toFixed(4)))
    }
    assert.equal(readdirSync(folder), [])
  }))

test('reads are measured beside writes, and alone they make no instance', () =>
  withFolder(async (folder) => {
    const mixed = await measure(folder, '--outstanding', '100', '--reads', '60', '--reads-by', 'log')
    const { reads, commands, fast } = mixed
    assert.equal([reads?.percent, reads?.by], [60, 'log'])
    assert.ok(reads !== null && reads.commands > 0 && reads.commands < commands)
    assert.ok(reads !== null && reads.latencyMs.p50 > 0 && fast > 0)
    const alone = await measure(folder, '--outstanding', '10', '--reads', '100')
    assert.equal([alone.reads?.by, alone.reads?.commands], ['linearizable', alone.commands])
    assert.equal([alone.fast, alone.slow, alone.fastPathRatio], [0, 0, null])
  }))

test('the rate is independent of responses, and latency counts from when a command was due', () =>
  withFolder(async (folder) => {
    const paced = await measure(folder, '--rate', '200', '--durability', 'memory', '--zipf', '0.99')
    assert.equal([paced.rate, paced.outstanding, paced.zipf, paced.refused], [200, null, 0.99, 0])
    // Late responses are not lost: they may fall before or after the measured interval.
    assert.ok(paced.commands > 0 && paced.commandsPerSecond < 2 * 3 * 200, `${paced.commandsPerSecond}`)
    const { p50, p90, p99, p999, p9999, max } = paced.latencyMs
    assert.ok(p50 <= p90 && p90 <= p99 && p99 <= p999 && p999 <= p9999 && p9999 <= max)
  }))

test('runs beside different members share no keys, and delete only their own', () =>
  LiveCluster.use({}, async (cluster) => {
    const bench = (id: number, ...args: string[]) => runCli(['bench', '--url', cluster.url(id), '--json', ...args])
    const flags = ['--warmup', '0', '--seconds', '2.5', '--outstanding', '200']
    for (const [id, { stdout, stderr }] of (
      await Promise.all(cluster.ids.map((id) => bench(id, ...flags)))
    ).entries()) {
      const { slow, commands, members, timeline } = JSON.parse(stdout) as BenchResult
      assert.is(slow, 0)
      assert.is(stderr, '')
      assert.equal([members.length, members[0]?.id, members[0]?.commands], [1, id, commands])
      assert.equal(
        timeline.map(({ second }) => second),
        [1, 2, 3],
      )
      assert.is(
        timeline.reduce((sum, one) => sum + one.commands, 0),
        commands,
      )
    }
    const keys = async () => ((await (await fetch(`${cluster.url(2)}/keys`)).json()) as { keys: unknown[] }).keys
    assert.equal(await keys(), [])
    await bench(0, '--conflicts', '50', '--warmup', '0', '--seconds', '0.2', '--keep-keys')
    assert.ok((await keys()).length > 1)
    await fetch(`${cluster.url(0)}/kv/~eb/kkkk`, { method: 'PUT', body: 'stays' })
    assert.is((await bench(1, '--clean')).code, 0)
    assert.equal(await keys(), [{ key: '~eb/kkkk' }])
  }))

test('a paced lane keeps sending without responses, and counts its own delay as latency', async () => {
  const sent: { count: number; response: () => void }[] = []
  const connection = {
    closed: false,
    close: () => {},
    send: (group: Uint8Array, respond: (response: object) => void) => {
      const reader = new GroupReader()
      reader.open(group, 0)
      const results = new Uint8Array(8 + 6 * reader.count)
      sent.push({ count: reader.count, response: () => respond({ outcome: 'done', results }) })
    },
  }
  const latencies: { ms: number; count: number }[] = []
  const add = (micros: number, count: number) => latencies.push({ ms: micros / 1000, count })
  const maker = new CommandMaker({ keySize: 8, valueSize: 8, conflicts: 0, lane: 0, lanes: 1 })
  const lane = new Lane({ connection: connection as unknown as Connection, maker, latencies: { add }, session: null })
  const ended = lane.pace(10_000)
  const total = () => sent.reduce((sum, { count }) => sum + count, 0)
  await until(() => total() >= 100, 'commands without a response')
  const before = sent.length
  const stoppedAt = performance.now()
  while (performance.now() - stoppedAt < 50);
  await until(() => sent.length > before, 'what was due meanwhile')
  const { count, response } = sent[before] as (typeof sent)[number]
  assert.ok(count >= 490, `${count} commands`)
  response()
  assert.is(latencies[0]?.count, count)
  assert.ok((latencies[0]?.ms ?? 0) >= 45, `${latencies[0]?.ms} ms`)
  lane.stop()
  await ended
  const pending = total() - count
  latencies.length = 0
  lane.countPending()
  const counted = latencies.reduce((sum, { count }) => sum + count, 0)
  assert.is(counted, pending)
  assert.ok((latencies[0]?.ms ?? 0) >= 45, 'the oldest one waits since before the pause')
})

test('Zipf: the keys are drawn as often as they should be, by all lanes alike', () => {
  const [count, exponent, draws] = [1000, 0.99, 200_000]
  const draw = zipfian(count, exponent)
  const drawn = new Array<number>(count).fill(0)
  for (let i = 0; i < draws; i++) drawn[draw()]!++
  const sum = drawn.reduce((all, _, i) => all + (i + 1) ** -exponent, 0)
  const share = (from: number, to: number) => drawn.slice(from, to).reduce((all, n) => all + n, 0) / draws
  const expected = (from: number, to: number) =>
    drawn.slice(from, to).reduce((all, _, i) => all + (from + i + 1) ** -exponent, 0) / sum
  for (const [from, to] of [
    [0, 1],
    [1, 2],
    [2, 100],
    [100, 1000],
  ] as const) {
    assert.ok(Math.abs(share(from, to) - expected(from, to)) < 0.02, `${from} to ${to}: ${share(from, to)}`)
  }
})

test('quantiles are those of HdrHistogram, for latencies that lie far apart', () => {
  const latencies = new Latencies()
  const histogram = extra('hdr-histogram-js').build({ highestTrackableValue: 1e9, numberOfSignificantValueDigits: 3 })
  const random = new Random(freshSeed())
  for (let i = 0; i < 100_000; i++) {
    const micros = Math.ceil(100 * (1 - random.next()) ** -1.5)
    latencies.add(micros, 1)
    histogram.recordValue(micros)
  }
  for (const part of [0.5, 0.9, 0.99, 0.999, 0.9999]) {
    const [ours, theirs] = [latencies.quantile(part), histogram.getValueAtPercentile(100 * part)]
    assert.ok(Math.abs(ours - theirs) <= theirs / 100, `${part}: ${ours} and ${theirs}`)
  }
})

test('quantiles are exact to a hundredth', () => {
  const latencies = new Latencies()
  assert.ok(Number.isNaN(latencies.quantile(0.5)))
  for (let micros = 1; micros <= 100_000; micros++) latencies.add(micros, 3)
  assert.is(latencies.total, 300_000)
  for (const part of [0.001, 0.01, 0.5, 0.99, 1]) {
    const exact = part * 100_000
    assert.ok(Math.abs(latencies.quantile(part) - exact) <= exact / 100, `${part}: ${latencies.quantile(part)}`)
  }
})

test('groups of any size are valid, and have the requested share of conflicts', () => {
  const maker = new CommandMaker({ keySize: 8, valueSize: 5, conflicts: 0.25, lane: 1, lanes: 3 })
  const reader = new GroupReader()
  let [hot, all, first] = [0, 0, 1]
  for (const count of [3, 1000, 1, 999, 1000]) {
    const bytes = maker.group(count, { session: 'bench', first, acknowledged: first - 1 }).slice()
    reader.open(bytes, 0)
    assert.equal([reader.count, reader.first, reader.session(), reader.end], [count, first, 'bench', bytes.length])
    while (reader.next()) {
      checkCommand(bytes, reader.commandStart, reader.commandEnd, null, LATEST_FORMAT)
      const command = bytes.subarray(reader.commandStart, reader.commandEnd)
      assert.is(command.length, 4 + 8 + 5)
      all++
      const key = new DataView(command.buffer, command.byteOffset + 4).getUint32(0, true)
      if (key === 0xffff_ffff) hot++
      else assert.is(key % 3, 1, 'a key of this lane')
    }
    first += count
  }
  assert.ok(Math.abs(hot / all - 0.25) < 0.06, `${hot} of ${all}`)
})

test('--pid requires --url, and unreachable replicas are an error', async () => {
  const { code, stderr } = await runCli(['bench', '--pid', '1'])
  assert.is(code, 2)
  assert.match(stderr, /--pid requires --url/)
  const unreachable = await runCli(['bench', '--url', 'http://127.0.0.1:1'])
  assert.is(unreachable.code, 4)
  assert.match(unreachable.stderr, /^epaxos: .*cannot be reached/)
})

test.run()
