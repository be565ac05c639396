import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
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

/** Runs `epaxos get` through a proxy, which runs a Redis command on the key after each page. */
async function getChanging([name = '', key = '', ...args]: string[], flags: string[] = []) {
  const proxy = createServer(async ({ url = '' }, response) => {
    const reply = await fetch(`${replicas.url(0)}${url}`)
    const body = await reply.text()
    if (reply.ok) await runOnKey(replicas.replica(0), name, key, ...args)
    response.writeHead(reply.status).end(body)
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  await using _ = proxy
  return await runCli(['get', key, ...flags, '--url', `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`])
}

test('a collection that changes is printed as it was at one moment', async () => {
  const replica = replicas.replica(0)
  const pairs = NUMBERS.flatMap((number) => [number, number])
  await runOnKey(replica, 'rpush', 'jobs', ...NUMBERS, Uint8Array.of(0xff))
  await runOnKey(replica, 'zadd', 'ranks', ...pairs)
  await runOnKey(replica, 'hset', 'fields', ...pairs)
  await runOnKey(replica, 'sadd', 'members', ...NUMBERS)
  await Promise.all(NUMBERS.map((number) => runOnKey(replica, 'xadd', 'log', `1-${number}`, 'n', number)))
  for (const [change, expected] of [
    ['lpop jobs', [...NUMBERS, '(1 bytes)']],
    ['zpopmin ranks', NUMBERS],
    ['del fields', NUMBERS],
    ['del members', NUMBERS],
    ['xtrim log MAXLEN 1', NUMBERS],
  ] as const) {
    const { code, stdout, stderr } = await getChanging(change.split(' '))
    assert.equal([code, stderr], [0, ''], change)
    const values = stdout.match(/[^\t\n]+$/gm) ?? []
    assert.is(values.toSorted().join(), expected.toSorted().join(), change)
  }
})

test('a list or a sorted set that needs several replies is printed whole, or fails if it changes', async () => {
  for (let i = 0; i < 9; i++) await runOnKey(replicas.replica(0), 'rpush', 'large', `${i}`.repeat(1 << 20))
  const { code, stdout } = await get('large')
  assert.equal([code, stdout.match(/^\d\t\d/gm)], [0, NUMBERS.slice(0, 9).map((i) => `${i}\t${i}`)])
  await runOnKey(replicas.replica(0), 'zadd', 'scores', ...NUMBERS.flatMap((number) => [number, number]))
  for (const changed of [
    await getChanging(['lpop', 'large']),
    await getChanging(['zpopmin', 'scores'], ['--limit', '1500']),
    await getChanging(['lpop', 'jobs'], ['--limit', '1500']),
  ]) {
    assert.match(changed.stderr, /the key changed while it was read.*\(changed\)/)
    assert.is(changed.code, 1)
  }
})

test('the pages of a hash, a set or a stream that is being written contain all that was there throughout', async () => {
  const replica = replicas.replica(0)
  const many = Array.from({ length: 50_001 }, (_, i) => `${i}`)
  await runOnKey(replica, 'sadd', 'many', ...many)
  await runOnKey(replica, 'hset', 'counts', ...NUMBERS.flatMap((number) => [number, number]))
  await Promise.all(NUMBERS.map((number) => runOnKey(replica, 'xadd', 'events', '*', 'n', number)))
  for (const [change, expected, flags] of [
    ['sadd many new', many, []],
    ['hincrby counts new 1', NUMBERS, ['--limit', '5000']],
    ['xadd events * n new', NUMBERS, ['--limit', '5000']],
  ] as const) {
    const { code, stdout, stderr } = await getChanging(change.split(' '), [...flags])
    assert.equal([code, stderr], [0, ''], change)
    assert.ok(new Set(stdout.match(/[^\t\n]+$/gm)).isSupersetOf(new Set(expected)), change)
  }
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
