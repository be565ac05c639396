import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { ask } from '../../../src/cli/base/http.ts'
import { Cli, type CliOptions, type CliResult, killAllCli, runCli, withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { sideBySide } from '../../support/side-by-side.ts'
import { throws } from '../../support/throws.ts'
import { HANG_MS, until } from '../../support/until.ts'
import { some } from '../../support/volumes.ts'

const test = sideBySide('epaxos replica', 2)
const withProc = requiring(test, '/proc')

test.after(killAllCli)

const POLL_MS = 100

interface Endpoint {
  readonly client: string
  readonly url: string
  readonly args: readonly string[]
}

/** Arguments of a replica of a cluster of `replicas`, on free ports. */
async function endpoints(replicas: number, folder: string): Promise<Endpoint[]> {
  const ports = await freePorts(2 * replicas)
  const peers = ports.slice(replicas).map((port) => `127.0.0.1:${port}`)
  return peers.map((_, id) => {
    const client = `127.0.0.1:${ports[id]}`
    const where = ['--peers', peers.join(','), '--client', client, '--data', join(folder, String(id))]
    return { client, url: `http://${client}`, args: ['replica', '--id', String(id), ...where] }
  })
}

/** Like {@link endpoints}, for a cluster of one. */
async function alone(folder: string): Promise<Endpoint> {
  return (await endpoints(1, folder))[0] as Endpoint
}

function with_(args: readonly string[], flag: string, value: string): string[] {
  const at = args.indexOf(flag)
  return at < 0 ? [...args, flag, value] : args.with(at + 1, value)
}

async function statusOf(url: string, path = '/readyz'): Promise<{ status: number; text: string }> {
  try {
    const { status, body } = await ask({ url, timeoutMs: 5000 }, 'GET', path)
    return { status, text: new TextDecoder().decode(body) }
  } catch {
    return { status: 0, text: '' }
  }
}

/** Resolves when the replica responds with the status. */
async function respondsWith(cli: Cli, url: string, status: number, text = /^/): Promise<void> {
  const end = performance.now() + HANG_MS
  for (let last = await statusOf(url); last.status !== status || !text.test(last.text); last = await statusOf(url)) {
    if (cli.ended) throw new Error(`ended: ${cli.stderr}`)
    if (performance.now() > end) throw new Error(`${url}/readyz is not ${status} within ${HANG_MS} ms: ${last.text}`)
    await pause(POLL_MS)
  }
}

async function start(endpoint: Endpoint, args: readonly string[] = [], options?: CliOptions): Promise<Cli> {
  const cli = new Cli([...endpoint.args, ...args], options)
  await respondsWith(cli, endpoint.url, 200)
  return cli
}

/** Checks that all output is JSON lines on stderr, and that the last line says why it ended. */
function endedWith(result: CliResult, code: number, why: RegExp): void {
  assert.is(result.code, code, result.stderr)
  assert.is(result.stdout, '')
  const lines = result.stderr.trimEnd().split('\n')
  const { msg } = JSON.parse(lines.at(-1) as string) as { msg: string }
  assert.match(msg, why)
}

test('warns of unknown variables of its prefix, not of those that Kubernetes sets for a service of its name', () =>
  withFolder(async (folder) => {
    const endpoint = await alone(folder)
    const service = { EPAXOS_PORT: 'tcp://10.0.0.1:7001', EPAXOS_SERVICE_HOST: '10.0.0.1', EPAXOS_SERVICE_PORT: '7001' }
    const cli = await start(endpoint, [], {
      env: { ...service, EPAXOS_CLIENT_PORT: 'tcp://10.0.0.2:1', EPAXOS_DATUM: 'x' },
    })
    const warnings = cli.logs.filter(({ level }) => level === 40).map(({ msg }) => msg)
    assert.equal(warnings, ['unknown environment variable EPAXOS_DATUM: ignored'])
    const put = await runCli(['put', 'k', 'v', '--url', endpoint.url], { env: { ...service, EPAXOS_DATUM: 'x' } })
    assert.equal([put.code, put.stderr], [0, 'epaxos: unknown environment variable EPAXOS_DATUM: ignored\n'])
  }))

test('refuses unknown flags and keys, and arguments, with 2', () =>
  withFolder(async (folder) => {
    const { args } = await alone(folder)
    const file = join(folder, 'config.json')
    writeFileSync(file, JSON.stringify({ nonsense: 1 }))
    const runs = await Promise.all([
      runCli([...args, '--nonsense']),
      runCli([...args, 'nonsense']),
      runCli([...args, '--config', file]),
      runCli([...args, '--config', join(folder, 'absent')]),
    ])
    for (const { code, stdout, stderr } of runs) {
      assert.is(code, 2)
      assert.is(stdout, '')
      assert.match(stderr, /nonsense|absent|too many arguments/)
    }
  }))

test('packages that were installed for another system are refused with 2 and a remedy', () =>
  withFolder(async (cwd) => {
    const { args } = await alone(cwd)
    const result = await runCli(args, { cwd, env: { npm_config_arch: 'another' } })
    endedWith(result, 2, /failed to load lmdb.*: No native build .*; reinstall the packages on this platform/)
  }))

withProc('a data directory that the file system does not make is refused with 4, and not tried for ever', async () => {
  const { args } = await alone('/proc/epaxos')
  const cli = new Cli(args)
  await until(() => cli.ended, 'its end')
  endedWith(await cli.exited(), 4, /ENOENT.* '\/proc\/epaxos'/)
})

test('refuses invalid settings with 2, and leaves no data directory', () =>
  withFolder(async (folder) => {
    const { args } = await alone(folder)
    const all: [readonly string[], RegExp][] = [
      [['replica'], /--id or --join is required; to run a local cluster, use `epaxos cluster`/],
      [args.slice(0, 3), /--peers is missing/],
      [args.slice(0, 5), /--client is missing/],
      [args.slice(0, 7), /--data is missing/],
      [with_(args, '--id', '1'), /invalid id: must be an index into peers \(0 to 0\), got 1/],
      [with_(args, '--peers', 'localhost'), /must be HOST:PORT, got localhost/],
      [with_(args, '--peers', '127.0.0.1:1,127.0.0.1:1'), /occurs twice/],
      [with_(args, '--client', '127.0.0.1:99999'), /invalid address/],
      [with_(args, '--client', '127.0.0.1:0'), /invalid --client: the port must not be 0/],
      [with_(args, '--client', '[::g]:1'), /invalid address/],
      [with_(args, '--client', '[1.2]:1'), /invalid address/],
      [with_(args, '--peers', '127.0.0.1:1,127.0.0.1:01'), /occurs twice/],
      [with_(args, '--allowed-origins', 'https://example.org/'), /invalid --allowed-origins: must be an origin/],
      [with_(args, '--allowed-origins', 'example.org'), /invalid --allowed-origins: must be an origin/],
      [with_(args, '--cluster', 'a/b'), /invalid cluster name/],
      [
        with_(args, '--secret-file', join(folder, 'absent')),
        /--secret-file: invalid secret file: ENOENT: no such file \(its path is not shown/,
      ],
      [[...args, '--advertise', 'db-0:7001'], /invalid advertise URL: must be a URL such as/],
      [[...args, '--advertise', 'http://0.0.0.0:7001'], /the host must not be a wildcard address/],
      [[...args, '--advertise', `http://${'a'.repeat(300)}`], /must be at most 256 bytes/],
      [[...args, '--advertise', 'http://me:pw@db-0:7001'], /must have only a scheme/],
    ]
    const cases = some('refused command lines of a replica', all, 6)
    const results = await Promise.all(cases.map(([args]) => runCli(args)))
    for (const [i, [, why]] of cases.entries()) endedWith(results[i] as CliResult, 2, why)
    throws(() => readFileSync(join(folder, '0', 'identity.json')), /ENOENT/)
  }))

test('--join replaces --id and --peers, as flag, variable or file; invalid combinations are refused with 2', () =>
  withFolder(async (folder) => {
    const [client, peer] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
    const file = join(folder, 'config.json')
    writeFileSync(file, JSON.stringify({ join: 'x' }))
    const rest = ['--client', client, '--data', join(folder, '0')]
    const line = ['replica', '--join', peer, ...rest]
    const all: [args: readonly string[], env: Record<string, string>, why: RegExp][] = [
      [['replica', ...rest], {}, /--id or --join is required/],
      [[...line, '--id', '0'], {}, /--join and --id are mutually exclusive/],
      [[...line, '--peers', peer], {}, /--join and --peers are mutually exclusive/],
      [line, { EPAXOS_ID: '1' }, /--join and EPAXOS_ID are mutually exclusive/],
      [
        ['replica', ...rest, '--config', file],
        { EPAXOS_PEERS: peer },
        /"join" in .*config.json and EPAXOS_PEERS are mutually exclusive/,
      ],
      [['replica', ...rest, '--config', file], {}, /must be HOST:PORT, got x/],
      [['replica', ...rest], { EPAXOS_JOIN: 'y' }, /must be HOST:PORT, got y/],
      [with_(line, '--join', '127.0.0.1:0'), {}, /port must not be 0/],
      [with_(line, '--join', peer.replace('127.0.0.1', '0.0.0.0')), {}, /must not be a wildcard address/],
      [[...line, '--durability', 'memory'], {}, /durability memory cannot join/],
      [line.slice(0, 5), {}, /--data is missing/],
      [line.slice(0, 3), {}, /--client is missing/],
    ]
    const runs = some('refused command lines of a replica', all, 4)
    const results = await Promise.all(runs.map(([args, env]) => runCli(args, { env })))
    for (const [i, [, , why]] of runs.entries()) endedWith(results[i] as CliResult, 2, why)
    throws(() => readFileSync(join(folder, '0', 'identity.json')), /ENOENT/)
  }))

test('listens beyond loopback only with a secret, for peers and for clients', () =>
  withFolder(async (folder) => {
    const endpoint = await alone(folder)
    const { args, client } = endpoint
    const everywhere = `0.0.0.0:${client.split(':')[1]}`
    const peers = args[args.indexOf('--peers') + 1] as string
    const [forClients, forPeers, short] = await Promise.all([
      runCli(with_(args, '--client', everywhere)),
      runCli(with_(args, '--peers', peers.replace('127.0.0.1', '0.0.0.0'))),
      runCli(args, { env: { EPAXOS_SECRET: 'short' } }),
    ])
    endedWith(forClients, 2, /needs a secret/)
    endedWith(forPeers, 2, /needs a secret/)
    endedWith(short, 2, /at least 8 bytes/)

    const secret = 'a secret of many bytes'
    const open = { ...endpoint, args: with_(args, '--client', everywhere) }
    const cli = await start(open, ['--no-tls'], { env: { EPAXOS_SECRET: secret } })
    assert.is(cli.logs.filter(({ msg }) => /if clients cannot reach that, set --advertise/.test(String(msg))).length, 1)
    assert.is((await runCli(['put', 'k', 'v', '--url', endpoint.url])).code, 4)
    assert.is(
      (await runCli(['put', 'k', 'v', '--url', endpoint.url], { env: { EPAXOS_SECRET: 'another secret' } })).code,
      4,
    )
    assert.is((await runCli(['put', 'k', 'v', '--url', endpoint.url], { env: { EPAXOS_SECRET: secret } })).code, 0)
  }))

test('with the id of another machine it says whose address this one has, and starts with the right one', () =>
  withFolder(async (folder) => {
    const endpoint = await alone(folder)
    const env = { EPAXOS_SECRET: 'a secret of many bytes' }
    // This network is reserved for documentation.
    const own = endpoint.args[endpoint.args.indexOf('--peers') + 1] as string
    const args = with_(endpoint.args, '--peers', `${own},192.0.2.1:7100`)
    const why = /wrong id: replica 1 \(192.0.2.1:7100\) is not on this machine, but replica 0 is \(127/
    endedWith(await runCli(with_(args, '--id', '1'), { env }), 2, why)
    await respondsWith(new Cli(args, { env }), endpoint.url, 503, /bootstrap: waiting for replica 1/)
  }))

test('advertises the given URL, and never an address that stands for every host', () =>
  withFolder(async (folder) => {
    const endpoint = await alone(folder)
    const secret = { EPAXOS_SECRET: 'a secret of many bytes' }
    const everywhere = {
      ...endpoint,
      args: with_(endpoint.args, '--client', `0.0.0.0:${endpoint.client.split(':')[1]}`),
    }
    const advertised = async (settings: Endpoint, env: Record<string, string>) => {
      const cli = await start(settings, ['--no-tls'], { env })
      const status = await runCli(['status', '--json', '--no-learn', '--url', endpoint.url], { env: secret })
      await cli.kill('SIGTERM')
      return (JSON.parse(status.stdout) as [{ replicas: [{ client: string }] }])[0].replicas[0].client
    }
    // The others, and so their clients, reach it by the name of the machine.
    const peer = endpoint.args[endpoint.args.indexOf('--peers') + 1] as string
    const byName = (settings: Endpoint) => ({
      ...settings,
      args: with_(settings.args, '--peers', peer.replace('127.0.0.1', hostname())),
    })
    const cases: [settings: Endpoint, env: Record<string, string>, url: string][] = [
      [endpoint, secret, endpoint.url],
      [everywhere, secret, ''],
      [byName(everywhere), secret, endpoint.url.replace('127.0.0.1', hostname())],
      // Only this machine reaches it.
      [byName(endpoint), secret, ''],
      [everywhere, { ...secret, EPAXOS_ADVERTISE: 'https://db-0.example/kv' }, 'https://db-0.example/kv'],
    ]
    for (const [settings, env, url] of some('ways to advertise a replica', cases, 2)) {
      assert.is(await advertised(settings, env), url, settings.args.join(' '))
    }
  }))

test('a flag beats the environment beats the file', () =>
  withFolder(async (folder) => {
    const endpoint = await alone(folder)
    const file = join(folder, 'config.json')
    writeFileSync(file, JSON.stringify({ cluster: 'file', durability: 'memory', engine: 'reference' }))
    const env = { EPAXOS_CLUSTER: 'environment', EPAXOS_ENGINE: 'wasm', EPAXOS_URL: 'of another command' }
    const cli = await start(endpoint, ['--config', file, '--cluster', 'flag'], { env })
    const { cluster, engine, durability } = JSON.parse((await statusOf(endpoint.url, '/status')).text)
    assert.equal({ cluster, engine, durability }, { cluster: 'flag', engine: 'wasm', durability: 'memory' })
    assert.ok(
      cli.logs.some(({ msg }) => /all data is lost/.test(String(msg))),
      'memory says what it means',
    )
  }))

test('stops with 0 at SIGTERM and at SIGINT, with logs in JSON and nothing on stdout', () =>
  withFolder(async (folder) => {
    for (const signal of some('signals that stop a replica', ['SIGTERM', 'SIGINT'] as const, 1)) {
      const endpoint = await alone(folder)
      const cli = await start(endpoint)
      assert.is((await runCli(['put', 'k', signal, '--url', endpoint.url])).code, 0)
      endedWith(await cli.kill(signal), 0, /stopped/)
      assert.ok(cli.logs.length > 2)
    }
  }))

test('acknowledged writes survive kill -9', () =>
  withFolder(async (folder) => {
    const endpoint = await alone(folder)
    const cli = await start(endpoint)
    assert.is((await runCli(['put', 'k', 'v', '--url', endpoint.url])).code, 0)
    await cli.kill('SIGKILL')
    await start(endpoint)
    assert.is((await runCli(['get', 'k', '--url', endpoint.url])).stdout, 'v\n')
  }))

test('responds with 503 and a reason while it is not ready, and still stops with 0', () =>
  withFolder(async (folder) => {
    const [endpoint] = (await endpoints(3, folder)) as [Endpoint]
    const cli = new Cli(endpoint.args)
    // It responds from the very start, at first with other reasons.
    const why = /bootstrap: waiting for replica 1 \(127\.0\.0\.1:\d+\), replica 2 /
    await respondsWith(cli, endpoint.url, 503, why)
    assert.is((await statusOf(endpoint.url, '/livez')).status, 200)
    assert.is((await statusOf(endpoint.url, '/status')).status, 200)
    const put = await runCli(['put', 'k', 'v', '--url', endpoint.url])
    assert.is(put.code, 4)
    assert.match(put.stderr, /bootstrap/)
    endedWith(await cli.kill('SIGTERM'), 0, /stopped/)
  }))

test('refuses a directory that another process uses with 3 (scenario 29)', () =>
  withFolder(async (folder) => {
    const [first, second] = [await alone(folder), await alone(folder)]
    const cli = await start(first)
    endedWith(await runCli(second.args), 3, /is in use by/)
    assert.is((await statusOf(first.url)).status, 200)
    await cli.kill('SIGKILL')
    await start(second)
  }))

test('the identity in the directory overrides --id, --peers and --join, which is logged once', () =>
  withFolder(async (folder) => {
    const endpoint = await alone(folder)
    const [port] = await freePorts(1)
    const [own, other] = [endpoint.args[endpoint.args.indexOf('--peers') + 1] as string, `127.0.0.1:${port}`]
    const saysSo = (cli: Cli) =>
      cli.logs.filter(({ msg }) => /^ignoring id, peers and join options/.test(String(msg))).length
    const first = await start(endpoint)
    assert.is((await runCli(['put', 'k', 'v', '--url', endpoint.url])).code, 0)
    assert.is(saysSo(first), 0)
    await first.kill('SIGTERM')
    const rest = ['--client', endpoint.client, '--data', join(folder, '0')]
    const lines: [args: readonly string[], address: string, differs: number][] = [
      [['--id', '1', '--peers', `${other},${own}`], own, 1],
      [['--join', other], own, 1],
      // Before the first change of the members the addresses still come from the command line.
      [['--id', '0', '--peers', other], other, 0],
      [['--join', own], other, 1],
    ]
    for (const [args, address, differs] of lines) {
      const cli = await start({ ...endpoint, args: ['replica', ...args, ...rest] })
      assert.is((await runCli(['get', 'k', '--url', endpoint.url])).stdout, 'v\n')
      const { members } = JSON.parse((await statusOf(endpoint.url, '/members')).text)
      assert.equal(
        members.map((member: { id: number; address: string }) => [member.id, member.address]),
        [[0, address]],
        args.join(' '),
      )
      assert.is(saysSo(cli), differs, args.join(' '))
      await cli.kill('SIGTERM')
    }
  }))

test('refuses the directory of another cluster, and a newer or foreign one, with 3', () =>
  withFolder(async (folder) => {
    const endpoint = await alone(folder)
    await (await start(endpoint)).kill('SIGTERM')
    const foreign = join(folder, 'foreign')
    mkdirSync(foreign)
    writeFileSync(join(foreign, 'letter.txt'), '')
    const identity = join(folder, '0', 'identity.json')
    const results = [
      await runCli([...endpoint.args, '--cluster', 'another']),
      await runCli(with_(endpoint.args, '--data', foreign)),
    ]
    writeFileSync(identity, readFileSync(identity, 'utf8').replace(/"formatVersion": \d+/, '"formatVersion": 99'))
    results.push(await runCli(endpoint.args))
    const why = [/belongs to cluster local, not another/, /letter\.txt/, /newer/]
    for (const [i, result] of results.entries()) endedWith(result, 3, why[i] as RegExp)
  }))

test('ends with 4 when its storage cannot be used, or its journal is gone', () =>
  withFolder(async (folder) => {
    const endpoint = await alone(folder)
    writeFileSync(join(folder, 'file'), '')
    endedWith(await runCli(with_(endpoint.args, '--data', join(folder, 'file', 'data'))), 4, /cannot be used/)
    await (await start(endpoint)).kill('SIGTERM')
    await rm(join(folder, '0', 'journal'), { recursive: true })
    endedWith(await runCli(endpoint.args), 4, /journal .* is missing/)
  }))

test('ends with 2 when a port is taken', () =>
  withFolder(async (folder) => {
    const server = createServer()
    const port = await new Promise<number>((resolve) => {
      server.listen(0, '127.0.0.1', () => resolve((server.address() as { port: number }).port))
    })
    try {
      const endpoint = await alone(folder)
      endedWith(await runCli(with_(endpoint.args, '--client', `127.0.0.1:${port}`)), 2, new RegExp(String(port)))
      endedWith(await runCli(with_(endpoint.args, '--peers', `127.0.0.1:${port}`)), 2, new RegExp(String(port)))
    } finally {
      server.close()
    }
  }))

test('a replica that comes back, and whose port is taken, logs no other error', () =>
  withFolder(async (folder) => {
    const endpoint = await alone(folder)
    await (await start(endpoint)).kill('SIGTERM')
    const server = createServer()
    const port = Number(endpoint.args[endpoint.args.indexOf('--peers') + 1]?.split(':')[1])
    await new Promise<void>((resolve) => server.listen(port, '127.0.0.1', resolve))
    try {
      const result = await runCli(endpoint.args)
      endedWith(result, 2, /cannot listen on/)
      assert.is(result.stderr.match(/"level":[56]0/g)?.length, 1, result.stderr)
    } finally {
      server.close()
    }
  }))

test('with --exit-if-refused it ends with 5 on an empty disk; the others, found by name, go on (scenario 12)', () =>
  withFolder(async (folder) => {
    const all = (await endpoints(3, folder)).map((endpoint) => {
      const peers = endpoint.args[endpoint.args.indexOf('--peers') + 1] as string
      return { ...endpoint, args: with_(endpoint.args, '--peers', peers.replaceAll('127.0.0.1', 'localhost')) }
    })
    const [, second, third] = (await Promise.all(all.map((endpoint) => start(endpoint)))) as [Cli, Cli, Cli]
    const [{ url }, , endpoint] = all as readonly Endpoint[] as readonly [Endpoint, Endpoint, Endpoint]
    await third.kill('SIGKILL')
    await rename(join(folder, '2'), join(folder, 'lost'))
    endedWith(await runCli([...endpoint.args, '--exit-if-refused']), 5, /its data directory is lost/)
    assert.is((await runCli(['put', 'k', 'v', '--url', url])).code, 0)
    await rm(join(folder, '2'), { recursive: true })
    await rename(join(folder, 'lost'), join(folder, '2'))
    assert.not(second.ended)
    await second.kill('SIGKILL')
    await start(endpoint)
    assert.is((await runCli(['put', 'k', 'v', '--url', url.replace('127.0.0.1', 'localhost')])).code, 0)
  }))

test.run()
