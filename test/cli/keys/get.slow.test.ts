import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli, PROGRAM, runCli } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { requiring } from '../../support/requirements.ts'
import { createSamples, runOnKey } from '../../support/store/sample-collections.ts'

const test = suite('epaxos get')
const inTerminal = requiring(test, 'script')
const NUMBERS = Array.from({ length: 2500 }, (_, i) => String(i))
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open({ count: 1 })
  const replica = replicas.replica(0)
  await createSamples(replica, 1)
  await runOnKey(replica, 'rpush', 'long', ...NUMBERS)
  await runOnKey(replica, 'rpush', 'odd', 'a\t\x1b[2J', Uint8Array.of(0xff, 0))
  await replica.put('text', 'a\tb', { ttlMs: 3_600_000 })
})
test.after(() => replicas.close())

const get = (...args: string[]) => runCli(['get', ...args, '--url', replicas.url(0)])

test('a pipe receives a string as it is stored, all elements of a collection, and nothing else', async () => {
  const outputs = {
    text: 'a\tb\n',
    long: NUMBERS.map((number) => `${number}\t${number}\n`).join(''),
    hash: 'field-0\titem-0\n',
    set: 'item-0\n',
    zset: '0\titem-0\n',
    stream: '1700000000000-0\tname\titem-0\n1700000000000-0\tstate\tnew\n',
    odd: '0\t"a\\t\\u001b[2J"\n1\t(2 bytes)\n',
  }
  for (const [key, stdout] of Object.entries(outputs)) assert.equal(await get(key), { code: 0, stdout, stderr: '' })
})

test('--limit names the cursor that continues, and --json preserves binary data', async () => {
  assert.is((await get('odd', '--limit', '1')).stderr, 'epaxos: get: more elements follow: continue with --cursor 1\n')
  assert.is((await get('odd', '--cursor', '1', '--json')).stdout, '{"index":1,"value64":"/wA="}\n')
  assert.is((await get('odd', '--cursor', 'x y')).code, 2)
})

test('--info prints the type, size and TTL', async () => {
  assert.match((await get('text', '--info')).stdout, /^string, 3 bytes, \d+ bytes of memory, TTL [\d,]+ s\n$/)
  const { stdout } = await get('zset', '--info', '--json')
  assert.match(stdout, /^\{"type":"zset","ttlMs":null,"length":1,"memoryBytes":\d+\}\n$/)
  assert.is((await get('missing', '--info')).code, 1)
})

inTerminal('a terminal shows one page, and the type, size and TTL', async () => {
  const screenOf = async (key: string) => {
    const line = `'${process.execPath}' '${PROGRAM}' get ${key} --url ${replicas.url(0)}`
    return (await new Cli(['-qec', line, '/dev/null'], {}, ['script']).exited()).stdout
  }
  assert.match(await screenOf('text'), /a\tb\r\n\(string, 3 bytes, /)
  const strings = [
    ['two\nlines', 'two\r\nlines'],
    ['\x1b[2J', '"\\u001b[2J"'],
    ['a\rb\x9b\x7f', '"a\\rb\\u009b\\u007f"'],
    [Uint8Array.of(0x9b, 0xff), '(2 bytes)'],
  ] as const
  for (const [value, shown] of strings) {
    await replicas.replica(0).put('raw', value)
    assert.is((await screenOf('raw')).split('\r\n(string')[0], shown)
    assert.is((await get('raw', '--no-newline')).stdout, Buffer.from(value).toString())
  }
  assert.match(
    await screenOf('long'),
    /\n99\t99\r\n\(list, 2,500 elements, [\d.]+ KiB of memory, no TTL\)\r\n.*cursor 100/,
  )
})

test.run()
