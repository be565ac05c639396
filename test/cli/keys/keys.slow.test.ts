import { createServer, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli, killAllCli, PROGRAM, runCli } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { some } from '../../support/volumes.ts'

const test = suite('epaxos put, get, del, incr, cas')

test.after(killAllCli)

/** Runs `body` with the URL of a server that sends this response. */
async function withServer(
  respond: (response: ServerResponse) => void,
  body: (url: string) => Promise<void>,
): Promise<void> {
  const server: Server = createServer((request, response) => {
    request.resume().once('end', () => respond(response))
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  try {
    await body(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  } finally {
    server.closeAllConnections()
    server.close()
  }
}

const COMMANDS = [
  ['put', 'k', 'v'],
  ['get', 'k'],
  ['del', 'k'],
  ['incr', 'k'],
  ['cas', 'k', 'a', 'b'],
]

/** One write and one read. Only 404 means something else to others. */
const TWO = COMMANDS.slice(0, 2)
const commandsFor = (status: number) => (status === 404 ? COMMANDS : TWO)

/** The exit codes of the commands, and their output. */
async function runAll(
  url: string,
  commands = COMMANDS,
  ...more: string[]
): Promise<{ codes: (number | null)[]; output: string[] }> {
  const results = await Promise.all(commands.map((command) => runCli([...command, '--url', url, ...more])))
  for (const { stdout } of results) assert.is(stdout, '')
  return { codes: results.map(({ code }) => code), output: results.map(({ stderr }) => stderr) }
}

function failing(status: number, code: string): (response: ServerResponse) => void {
  return (response) =>
    response.writeHead(status).end(JSON.stringify({ error: { code, message: `because of ${code}` } }))
}

test('each HTTP status has its exit code, and the reason is printed', async () => {
  const statuses = [
    [400, 'malformed', 2],
    [401, 'unauthorized', 4],
    [404, 'not_found', 1],
    [409, 'not_counter', 1],
    [413, 'too_large', 2],
    [429, 'busy', 4],
    [503, 'not_ready', 4],
    [504, 'timeout', 3],
  ] as const
  for (const [status, code, exit] of some('statuses of responses', statuses, 3)) {
    await withServer(failing(status, code), async (url) => {
      const { codes, output } = await runAll(url, commandsFor(status))
      assert.ok(
        codes.every((code) => code === exit),
        `status ${status}: ${codes}`,
      )
      for (const text of output) assert.match(text, new RegExp(`because of ${code} \\(${code}\\)`))
    })
  }
})

test('after a response that is not from a replica, a write is unknown (3) and a read is refused (4)', async () => {
  const other = JSON.stringify({ error: { code: 502, message: 'the proxy lost the response' } })
  const responses = [
    [502, '<html>Bad Gateway</html>'],
    [503, ''],
    [404, other],
    [302, ''],
    [201, 'created'],
  ] as const
  for (const [status, body] of some('responses not from a replica', responses, 2)) {
    await withServer(
      (response) => response.writeHead(status).end(body),
      async (url) => {
        const { codes, output } = await runAll(url, commandsFor(status))
        assert.equal(codes, [3, 4, 3, 3, 3].slice(0, codes.length), `status ${status}`)
        for (const text of output) assert.match(text, /the response is not from a replica/)
      },
    )
  }
  await withServer(
    (response) => response.writeHead(200).end('<html>Log in to this network</html>'),
    async (url) => {
      const writes = COMMANDS.filter(([name]) => name !== 'get')
      const results = await Promise.all(writes.map((command) => runCli([...command, '--url', url])))
      assert.equal(
        results.map(({ code, stdout }) => [code, stdout]),
        writes.map(() => [3, '']),
      )
    },
  )
})

test('an unreachable replica is 4: not applied', async () => {
  const [port] = await freePorts(1)
  const { codes, output } = await runAll(`http://127.0.0.1:${port}`)
  assert.equal(codes, [4, 4, 4, 4, 4])
  for (const text of output) assert.match(text, /cannot be reached/)
})

test('a broken connection or a timeout is 3: outcome unknown', async () => {
  await withServer(
    (response) => response.socket?.destroy(),
    async (url) => assert.equal((await runAll(url)).codes, [3, 3, 3, 3, 3]),
  )
  await withServer(
    () => {},
    async (url) => {
      const { codes, output } = await runAll(url, TWO, '--timeout-ms', '1000')
      assert.equal(codes, [3, 3])
      for (const text of output) assert.match(text, /no response within 1000 ms/)
    },
  )
})

test('a usage error is 2', async () => {
  const all = [
    ['put', 'k'],
    ['put', 'k', 'v', 'w'],
    ['get'],
    ['get', ''],
    ['del'],
    ['incr', 'k', 'x'],
    ['incr', 'k', '9007199254740993'],
    ['cas', 'k', 'v'],
    ['get', 'k', '--url', 'ftp://x'],
    ['get', 'k', '--url', '127.0.0.1:7001'],
    ['get', 'k', '--url', 'http://name:word@127.0.0.1:7001'],
    ['get', 'k', '--url', 'http://127.0.0.1:7001?x'],
    ['get', 'k', '--url', 'http://127.0.0.1:7001/kv'],
    ['--version', 'x'],
    ['help', 'nonsense'],
    ['status', 'x'],
    ['nonsense'],
    [],
  ]
  const wrong = some('wrong command lines', all, 6)
  const results = await Promise.all(wrong.map((args) => runCli(args)))
  results.forEach(({ code, stdout, stderr }, i) => {
    assert.is(code, 2, String(wrong[i]))
    assert.is(stdout, '')
    assert.not.match(stderr, /\n {4}at /)
  })
})

test('an argument that is not UTF-8 is refused with 2 and its position, so two keys never collide', async () => {
  const [port] = await freePorts(1)
  const url = `http://127.0.0.1:${port}`
  const cases = [
    [`put $'k\\xff' v`, /argument 1 \(KEY\) is not valid UTF-8/],
    [`put k $'\\xe4'`, /argument 2 \(VALUE\) is not valid UTF-8/],
    [`get $'\\xed\\xa0\\x80'`, /argument 1 \(KEY\) is not valid UTF-8/],
    [`cas k $'a\\xc0\\x80' b`, /argument 2 \(OLD\) is not valid UTF-8/],
    [`put -- k $'-\\x80'`, /argument 2 \(VALUE\) is not valid UTF-8/],
    [`get k --secret-file $'\\xff'`, /--secret-file is not valid UTF-8/],
  ] as const
  for (const [line, why] of cases) {
    const [word, ...rest] = line.split(' ')
    const script = `exec ${process.execPath} ${PROGRAM} ${word} --url ${url} ${rest.join(' ')}`
    const shell = new Cli(['-c', script], {}, ['bash'])
    const { code, stdout, stderr } = await shell.exited()
    assert.equal([code, stdout], [2, ''], line)
    assert.match(stderr, why)
  }
})

test('a secret of any characters goes out as its UTF-8', async () => {
  let authorization = ''
  await withServer(
    (response) => {
      authorization = response.req.headers.authorization ?? ''
      response.writeHead(204).end()
    },
    async (url) => {
      assert.is((await runCli(['put', 'k', 'v', '--url', url], { env: { EPAXOS_SECRET: 'ключ к ней' } })).code, 0)
    },
  )
  assert.is(Buffer.from(authorization, 'latin1').toString(), 'Bearer ключ к ней')
})

test('--version and --help, of all and of each', async () => {
  const [version, help, ...each] = await Promise.all([
    runCli(['--version']),
    runCli(['--help']),
    ...[
      'cluster',
      'replica',
      ...COMMANDS.map(([name]) => name as string),
      'status',
      'members',
      'users',
      'inspect',
      'demo',
      'bench',
    ].map((name) => runCli([name, '--help'])),
  ])
  assert.match((version as { stdout: string }).stdout, /^\d+\.\d+\.\d+ \(format \d+\)\n$/)
  for (const result of [version, help, ...each]) assert.is(result?.code, 0)
  for (const { stdout } of each) {
    assert.match(
      (help as { stdout: string }).stdout,
      new RegExp(`^ {2}${/^Usage: epaxos (\w+)/.exec(stdout)?.[1]}`, 'm'),
    )
    assert.match(stdout, /Examples:\n {2}\S/)
  }
  assert.not.match((help as { stdout: string }).stdout, /demo-replica/)
})

test.run()
