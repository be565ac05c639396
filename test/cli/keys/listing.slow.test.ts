import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect } from '../../../src/client/index.ts'
import { Cli, type CliResult, killAllCli, PROGRAM, runCli, withFolder } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { runOnKey } from '../../support/store/sample-collections.ts'
import { some } from '../../support/volumes.ts'

const test = suite('epaxos keys, watch, and values of put')
const SECRET = 'a long word'
let replicas: Replicas
let store: Client

test.before(async () => {
  replicas = await Replicas.open({ secret: SECRET })
  store = await connect(replicas.urls, { secret: SECRET })
})
test.after(async () => {
  await killAllCli()
  await store.close()
  await replicas.close()
})

const env = () => ({ EPAXOS_URL: replicas.url(0), EPAXOS_SECRET: SECRET })
const epaxos = (...args: string[]) => runCli(args, { env: env() })

/** Runs a line of a shell, in which `epaxos` is the command. */
function shell(line: string): Promise<CliResult> {
  const script = `epaxos() { '${process.execPath}' '${PROGRAM}' "$@"; }; ${line}`
  return new Cli(['-c', script], { env: env() }, ['bash']).exited()
}

test('a string that is too large is listed with its type, and get says why it cannot print it', async () => {
  await runOnKey(replicas.replica(0), 'setbit', 'huge', String(2 ** 32 - 1), '1')
  const [listed, got] = await Promise.all([epaxos('keys', 'huge', '--values'), epaxos('get', 'huge')])
  assert.equal([listed.stdout, got.stdout], ['huge\t(string)\n', ''])
  assert.match(got.stderr, /reply exceeds \d+ bytes.*too_large/)
  await store.delete('huge')
})

test('a value comes from an argument, a file or standard input, and goes out as the same bytes', () =>
  withFolder(async (folder) => {
    const file = join(folder, 'value')
    writeFileSync(file, Uint8Array.of(0, 255, 10))
    const lines = [
      [`epaxos put a < ${file} && epaxos get a --no-newline | cmp - ${file}`, 0],
      [`epaxos put b --file ${file} && epaxos get b --no-newline | cmp - ${file}`, 0],
      ['printf text | epaxos put c && [ "$(epaxos get c)" = text ]', 0],
      ["epaxos put d '' && epaxos get d --no-newline | cmp - /dev/null", 0],
      // The value is missing, and the input is not interactive.
      ['epaxos put e < /dev/null', 2],
      ['epaxos put e text --file x', 2],
      [`epaxos put e --file ${folder}/nothing`, 2],
      ['yes | epaxos put e', 2],
    ] as const
    for (const [line, expected] of lines) {
      const { code, stdout, stderr } = await shell(line)
      assert.equal([code, stdout], [expected, ''], `${line}: ${stderr}`)
    }
    assert.is((await epaxos('get', 'e')).code, 1)
  }))

test('put --ttl takes units, and the key is gone afterwards', async () => {
  assert.is((await epaxos('put', 'short', 'x', '--ttl', '1h')).code, 0)
  const ttlMs = (await store.ttl('short')) as number
  assert.ok(ttlMs > 3_500_000 && ttlMs <= 3_600_000, String(ttlMs))
  for (const time of some('invalid TTLs', ['0', '1w', '-1', '1e3', '2000000d'], 2)) {
    const { code, stderr } = await epaxos('put', 'short', 'x', `--ttl=${time}`)
    assert.is(code, 2)
    assert.match(stderr, /--ttl must be a duration from 1ms to 36500d/)
  }
})

test('keys prints all of them, over pages, or those with a prefix; control characters stay harmless', async () => {
  const names = Array.from({ length: 2500 }, (_, i) => `many/${String(i).padStart(4, '0')}`)
  await Promise.all(names.map((name) => store.put(name, '')))
  assert.is((await epaxos('keys', 'many/')).stdout, `${names.join('\n')}\n`)
  assert.is((await epaxos('keys', 'none')).stdout, '')

  await Promise.all([
    store.put('odd/1\x1b[31m\n', 'two\nlines'),
    store.put('odd/2 &?ä', Uint8Array.of(255)),
    store.put('odd/3', '"'),
  ])
  const { code, stdout } = await epaxos('keys', 'odd/', '--values')
  assert.equal([code, stdout], [0, '"odd/1\\u001b[31m\\n"\t"two\\nlines"\nodd/2 &?ä\t(1 bytes)\nodd/3\t"\\""\n'])
  const lines = (await epaxos('keys', 'odd/2 &?', '--values', '--json')).stdout
  assert.equal(JSON.parse(lines), { key: 'odd/2 &?ä', value64: '/w==' })
  // The reader closes the pipe early.
  const head = await shell('set -o pipefail; epaxos keys many/ | head -n 1; echo $?')
  assert.is(head.stdout, 'many/0000\n0\n')
})

test('watch prints the type of a key whose value is omitted', async () => {
  await store.hash('typed/a').set({ field: 'value' })
  const text = new Cli(['watch', 'typed/', '--present'], { env: env() })
  const json = new Cli(['watch', 'typed/', '--present', '--json'], { env: env() })
  await Promise.all([text.says(/typed\/a.*\n/), json.says(/current/)])
  await runOnKey(replicas.replica(0), 'setbit', 'typed/b', '50000', '1')
  await store.put('typed/c', '')
  await text.says(/typed\/c.*\n/)
  await Promise.all([text.kill('SIGINT'), json.kill('SIGINT')])
  assert.is(text.stdout, 'put\ttyped/a\t(hash)\nput\ttyped/b\t(string)\nput\ttyped/c\t\n')
  assert.match(json.stdout, '{"put":"typed/a","type":"hash","omitted":true}\n')
})

test('watch says that a prefix with * is no pattern, and watches the keys that have it', async () => {
  await Promise.all([store.put('star*1', 'a'), store.put('star1', 'b')])
  const [starred, plain] = ['star*', 'star'].map(
    (prefix) => new Cli(['watch', prefix, '--present'], { env: env() }),
  ) as [Cli, Cli]
  await Promise.all([starred.says(/star\*1\ta\n/), plain.says(/star1\tb\n/)])
  await Promise.all([starred.kill('SIGINT'), plain.kill('SIGINT')])
  assert.is(starred.stdout, 'put\tstar*1\ta\n')
  assert.is(starred.stderr, 'epaxos: watch: PREFIX is not a pattern, so the keys must contain its *\n')
  assert.is(plain.stderr, '')
})

test('watch prints what changes, also when its replica is gone, and ends with 0 by Ctrl-C', async () => {
  await store.put('seen/a', 'old')
  const text = new Cli(['watch', 'seen/', '--present'], { env: env() })
  const json = new Cli(['watch', 'seen/', '--present', '--json'], { env: env() })
  await Promise.all([text.says(/put\tseen\/a\told\n/), json.says(/\{"current":true\}\n/)])
  await store.put('unseen', 'x')
  await store.put('seen/b', 'new', { ttlMs: 300 })
  await text.says(/expired\tseen\/b\n/)
  await replicas.stop(0)
  await store.delete('seen/a')
  await Promise.all([text.says(/delete\tseen\/a\n/), json.says(/\{"delete":"seen\/a"\}\n/)])
  assert.is(text.stdout, 'put\tseen/a\told\nput\tseen/b\tnew\nexpired\tseen/b\ndelete\tseen/a\n')
  assert.equal([(await text.kill('SIGINT')).code, (await json.kill('SIGTERM')).code], [0, 0])
})

test('without a replica, or without the secret, both exit with 4 and report why', async () => {
  for (const name of ['keys', 'watch']) {
    const alone = await runCli([name, '--url', 'http://127.0.0.1:1'])
    assert.is(alone.code, 4)
    assert.match(alone.stderr, /127\.0\.0\.1:1/)
    const outsider = await runCli([name, '--url', replicas.url(1)])
    assert.is(outsider.code, 4)
    assert.match(outsider.stderr, /secret|password|credentials/)
  }
})

test.run()
