import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { childEnvironment } from '../../../src/cli/cluster/cluster.ts'
import type { Status } from '../../../src/consensus/node/base/requests.ts'
import { sizes } from '../../../src/consensus/storage/space.ts'
import { availableMemory, defaultMemoryLimit } from '../../../src/consensus/system/memory.ts'
import { Cli, type CliResult, killAllCli, runCli, withFolder } from '../../support/cli.ts'
import { isFree, reservePortRange } from '../../support/ports.ts'
import { isRunning } from '../../support/running.ts'
import { until } from '../../support/until.ts'

const test = suite('epaxos cluster')

test.after(killAllCli)

interface Running {
  readonly cli: Cli
  readonly firstPort: number
  readonly urls: readonly string[]
  readonly pids: readonly number[]
}

async function start(folder: string, ...args: string[]): Promise<Running> {
  return await startAt(await reservePortRange(9), folder, ...args)
}

async function startAt(firstPort: number, folder: string, ...args: string[]): Promise<Running> {
  const ports = portsFrom(firstPort)
  const cli = new Cli(['cluster', '--data', join(folder, 'data'), ...ports, ...args], { group: true })
  await cli.says(/^ready/m)
  const replicas = [...cli.stdout.matchAll(/^replica \d+ {2}pid (\d+) {2}(\S+)$/gm)]
  return {
    cli,
    firstPort,
    urls: replicas.map(([, , url]) => url as string),
    pids: replicas.map(([, pid]) => Number(pid)),
  }
}

/** Three replicas need nine. */
function portsFrom(first: number): string[] {
  return ['--client-port', `${first}`, '--peer-port', `${first + 3}`, '--redis-port', `${first + 6}`]
}

async function allFree(firstPort: number): Promise<boolean> {
  return (await Promise.all(Array.from({ length: 9 }, (_, i) => isFree(firstPort + i)))).every(Boolean)
}

async function epaxos(url: string, ...args: string[]): Promise<CliResult> {
  return await runCli([...args, '--url', url])
}

/** Code and stdout. */
async function expect(run: Promise<CliResult>, code: number, stdout = ''): Promise<void> {
  const result = await run
  assert.is(result.code, code, result.stderr)
  assert.is(result.stdout, stdout)
}

test('names each replica, then reports that all are ready; a write at one is read at the others', () =>
  withFolder(async (folder) => {
    const { cli, urls, pids, firstPort } = await start(folder)
    assert.is(pids.length, 3)
    for (const pid of pids) assert.ok(isRunning(pid))
    assert.is(cli.stdout.trimEnd().split('\n').length, 6, cli.stdout)
    assert.is(cli.stdout.match(/^ready/gm)?.length, 1)
    const [a, b, c] = urls as [string, string, string]
    await expect(epaxos(a, 'put', 'key with / and ünicode', '1 value'), 0)
    await expect(epaxos(b, 'get', 'key with / and ünicode'), 0, '1 value\n')
    await expect(epaxos(c, 'get', 'key with / and ünicode'), 0, '1 value\n')
    await checkCommands(a, b, c)
    await checkStatus(a)
    cli.signalGroup('SIGINT')
    await expect(cli.exited(), 0, cli.stdout)
    assert.ok(await allFree(firstPort))
    for (const pid of pids) assert.not(isRunning(pid))
  }))

async function checkCommands(a: string, b: string, c: string): Promise<void> {
  await expect(epaxos(a, 'put', '..', 'dots'), 0)
  await expect(epaxos(b, 'get', '..'), 0, 'dots\n')
  await expect(epaxos(b, 'get', 'absent'), 1)
  await expect(epaxos(a, 'incr', 'n'), 0, '1\n')
  await expect(epaxos(b, 'incr', 'n', '-5'), 0, '-4\n')
  await expect(epaxos(c, 'incr', '..'), 1)
  await expect(epaxos(a, 'cas', 'n', '-4', '7'), 0)
  await expect(epaxos(b, 'cas', 'n', '8', '9'), 1)
  await expect(epaxos(c, 'cas', 'absent', '8', '9'), 1)
  await expect(epaxos(c, 'get', 'n'), 0, '7\n')
  await expect(epaxos(a, 'del', 'n'), 0)
  await expect(epaxos(b, 'del', 'n'), 1)
}

async function checkStatus(url: string): Promise<void> {
  const { code, stdout } = await epaxos(url, 'status', '--json')
  assert.is(code, 0)
  const reports = JSON.parse(stdout) as Status[]
  assert.equal(
    reports.map(({ id }) => id),
    [0, 1, 2],
  )
  for (const report of reports) {
    assert.equal(
      report.replicas.map(({ up }) => up),
      [true, true, true],
    )
    assert.is(report.durability, 'fsync')
    const fitsMemory = defaultMemoryLimit(Math.floor(availableMemory() / 3), 128 << 20)
    assert.is(report.memory?.limitBytes, Math.min(fitsMemory, (await sizes(tmpdir())).total / 8))
    assert.is(report.ready, true)
  }
  const table = await epaxos(url, 'status')
  assert.is(table.code, 0)
  const [titles = '', ...rows] = table.stdout
    .replace(/.*its disk sets.*\n/g, '')
    .trimEnd()
    .split('\n')
  assert.match(rows.pop() ?? '', /^0,1,2 {2}journal file, peer server (node|uws)$/)
  assert.is(rows.length, 3)
  assert.match(titles, /lag +uncommitted +state$/)
  for (const row of rows) assert.match(row, /\d +\d+ ms +[\da-f]{8}$/)
}

test('reports a replica that dies, continues without it, and prints a command line that restarts it', () =>
  withFolder(async (folder) => {
    const { cli, urls, pids } = await start(folder)
    const [a, b, c] = urls as [string, string, string]
    process.kill(pids[2] as number, 'SIGKILL')
    const [, line] = await cli.says(/^replica 2 was terminated by SIGKILL; restart it with: (.+)$/m)
    assert.match(line as string, / replica --id 2 .* --no-bootstrap$/)
    await expect(epaxos(a, 'put', 'k', 'without it'), 0)
    await expect(epaxos(c, 'put', 'k', 'v'), 4)
    const down = JSON.parse((await epaxos(b, 'status', '--json')).stdout) as object[]
    assert.ok('error' in (down[2] as object))

    const back = new Cli(['-c', `exec ${line}`], {}, ['sh'])
    let value = ''
    while (value === '' && !back.ended) value = (await epaxos(c, 'get', 'k')).stdout
    assert.is(value, 'without it\n')
    assert.is(cli.stdout.match(/^ready/gm)?.length, 1)
    assert.is((await back.kill('SIGTERM')).code, 0)
    assert.is((await cli.kill('SIGTERM')).code, 0)
  }))

test('a removed replica is not to be started again, and the next start is ready without it', () =>
  withFolder(async (folder) => {
    const { cli, urls, firstPort } = await start(folder)
    const [a, b] = urls as [string, string]
    assert.is((await epaxos(a, 'members', 'remove', '2')).code, 0)
    await cli.says(/^replica 2 exited with code 5: it was removed, or its peers permanently reject it$/m)
    assert.is((await cli.kill('SIGINT')).code, 0)
    const again = await startAt(firstPort, folder)
    await again.cli.says(new RegExp(`^ready: ${a} ${b}$`, 'm'))
    assert.is((await again.cli.kill('SIGINT')).code, 0)
  }))

test('a replica whose state was in memory is not to be started again; all stop when the parent is killed', () =>
  withFolder(async (folder) => {
    const { cli, pids, firstPort } = await start(folder, '--durability', 'memory')
    process.kill(pids[2] as number, 'SIGKILL')
    await cli.says(/^replica 2 was terminated by SIGKILL: its state was in memory only, so it cannot rejoin$/m)
    await cli.kill('SIGKILL')
    await until(() => !pids.some(isRunning), 'all replicas to have ended')
    assert.ok(await allFree(firstPort))
  }))

test('refuses taken and overlapping ports, and the flags of a single replica, with 2, before it starts anything', () =>
  withFolder(async (folder) => {
    const first = await reservePortRange(9)
    const server = createServer()
    await new Promise<void>((resolve) => server.listen(first + 1, '127.0.0.1', resolve))
    const others = ['--redis-port', `${first + 6}`, '--data', folder]
    const run = (client: number, peer: number, ...args: string[]) =>
      runCli(['cluster', '--client-port', `${client}`, '--peer-port', `${peer}`, ...others, ...args])
    try {
      const results = await Promise.all([
        run(first, first + 3),
        run(first + 3, first),
        run(first + 2, first + 3),
        run(first + 2, first + 3, '--id', '1'),
      ])
      const why = [/port \d+ .*in use.*--client-port/, /port \d+ .*in use.*--peer-port/, /overlap/, /'--id'/]
      for (const [i, { code, stdout, stderr }] of results.entries()) {
        assert.is(code, 2)
        assert.is(stdout, '')
        assert.match(stderr, why[i] as RegExp)
      }
    } finally {
      server.close()
    }
  }))

test('reports which replica the bootstrap waits for; if no replica starts, exits with their code', () =>
  withFolder(async (folder) => {
    const ports = portsFrom(await reservePortRange(9))
    const cli = new Cli(['cluster', '--data', join(folder, 'data'), ...ports], { group: true })
    await cli.says(/^replica 2 {2}pid/m)
    const [, pid] = /^replica 2 {2}pid (\d+)/m.exec(cli.stdout) as RegExpExecArray
    process.kill(Number(pid), 'SIGSTOP')
    try {
      await cli.says(/^replica 0 is not ready: bootstrap: waiting for .*replica 2 \(127\.0\.0\.1:\d+\)/m)
    } finally {
      process.kill(Number(pid), 'SIGCONT')
    }
    await cli.says(/^ready/m)
    const otherPorts = portsFrom(await reservePortRange(9))
    const second = await runCli(['cluster', '--data', join(folder, 'data'), ...otherPorts])
    assert.is(second.code, 3)
    assert.match(second.stdout, /replica 0 exited with code 3/)
    await cli.kill('SIGTERM')
  }))

test('the replicas get one malloc arena, unless the operator has chosen a number', () => {
  const { env } = process
  const arenasWith = (given: NodeJS.ProcessEnv) => {
    process.env = given
    return childEnvironment(undefined).MALLOC_ARENA_MAX
  }
  const arenas = [arenasWith({}), arenasWith({ MALLOC_ARENA_MAX: '4' })]
  process.env = env
  assert.equal(arenas, ['1', '4'])
})

test.run()
