import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../src/client/index.ts'
import { Cli, killAllCli, runCli } from '../support/cli.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { until } from '../support/until.ts'

const test = suite('the keys of epaxos bench --url')
/** Without a prefix, these would be the most frequent key of a skewed load, and the key of `--conflicts`. */
const OWN = [Buffer.from('\0\0\0\0kkkk', 'latin1'), Buffer.from('\xff\xff\xff\xffkkkk', 'latin1')]
const LOAD = ['--warmup', '0', '--outstanding', '200', '--zipf', '0.9', '--conflicts', '10']
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open()
})
test.before.each(() => Promise.all(OWN.map((key) => replicas.replica(2).put(key, 'mine'))).then())
test.after(async () => {
  await killAllCli()
  await replicas.close()
})

const bench = (...flags: string[]) => new Cli(['bench', '--url', replicas.url(0), ...LOAD, ...flags])

async function values(): Promise<string[]> {
  await using client = await connect(replicas.url(2))
  return (await client.entries({ limit: 10 })).entries.map(({ value }) => Buffer.from(value).toString())
}

const hasWritten = () => until(async () => (await values()).length > OWN.length, 'the first writes')

async function assertClean(run: Cli, code: number): Promise<void> {
  assert.is((await run.exited()).code, code, run.stderr)
  assert.equal(await values(), ['mine', 'mine'])
}

test('a run leaves the data as it was', () => assertClean(bench('--seconds', '0.2', '--key-size', '8'), 0))

test('a run that is interrupted deletes its keys', async () => {
  const run = bench('--seconds', '600', '--key-size', '20', '--reads', '50')
  await hasWritten()
  await run.kill('SIGINT')
  await assertClean(run, 1)
})

test('a run that fails deletes its keys', () => assertClean(bench('--pid', '99999999'), 2))

test('a key size without room for the prefix is refused', async () => {
  const { code, stderr } = await runCli(['bench', '--url', replicas.url(0), '--key-size', '7', '--seconds', '0.1'])
  assert.match(stderr, /invalid --key-size: must be at least 8 with --url, got 7/)
  assert.is(code, 2)
})

test('a run whose first replica stops deletes its keys at another', async () => {
  const run = bench('--url', replicas.url(1), '--seconds', '600')
  await hasWritten()
  await replicas.stop(0)
  await run.kill('SIGINT')
  await assertClean(run, 1)
})

test.run()
