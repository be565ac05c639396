/** Runs the last commit under Wine, from the clone that Git for Windows makes by default. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import { JOURNAL_KINDS } from '../../../src/consensus/storage/journal.ts'
import { findTests, tierOf } from '../../project/runner/selection.ts'
import { Cli, withFolder } from '../../support/cli.ts'
import { freePorts, reservePortRange } from '../../support/ports.ts'
import { IN_PID_NAMESPACE, requiring } from '../../support/requirements.ts'
import { LiveCluster, until } from '../live/cluster.ts'

const test = suite('Windows, under Wine')
const withWine = requiring(test, 'Wine', 'process namespaces')

const ROOT = join(import.meta.dirname, '../../..')
const WINE = join(import.meta.dirname, 'wine.sh')
/** Under Wine, a build takes several times as long. */
const BUILD_MS = 600_000
/** Wine's server crashes now and then. A run is then repeated, so it should be short. */
const FILES_PER_RUN = 30

let clone: string | undefined

function cloned(): string {
  if (clone !== undefined) return clone
  clone = mkdtempSync(join(tmpdir(), 'epaxos-windows-'))
  execFileSync('git', ['clone', '--quiet', '-c', 'core.autocrlf=true', ROOT, clone])
  execFileSync(WINE, ['packages', clone])
  return clone
}

const read = (log: string) => (existsSync(log) ? readFileSync(log, 'utf8') : '')

/** Runs a program in the clone, and returns its output. Fails unless it exits with 0. */
function run(args: readonly string[], tries = 4): Promise<string> {
  return withFolder(async (folder) => {
    const [log, [program = '', ...rest]] = [join(folder, 'log'), args]
    // A server that an earlier test has left outside the namespace would signal the wrong processes.
    execFileSync(WINE, ['stop'])
    // After a crash of Wine's server its processes hang. The namespace ends them all.
    const cli = new Cli([program, log, ...rest], { cwd: cloned(), env: { CI: 'true' } }, [...IN_PID_NAMESPACE, WINE])
    const hasCrashed = () => read(log).includes('wineserver crashed')
    await until(`${args.join(' ')} ends`, async () => cli.ended || hasCrashed(), BUILD_MS)
    const { code } = await cli.kill()
    if (hasCrashed() && tries > 1) return await run(args, tries - 1)
    assert.is(code, 0, read(log))
    return read(log)
  })
}

withWine('npm start builds without changing a tracked file, and serves', () =>
  withFolder(async (folder) => {
    const [first, log] = [await reservePortRange(6), join(folder, 'log')]
    const flags = ['--client-port', `${first}`, '--peer-port', `${first + 3}`, '--redis-port', '0']
    const npm = new Cli(['npm', log, 'start', '--', ...flags], { cwd: cloned() }, [WINE])
    try {
      await until('the cluster is ready', async () => npm.ended || /^ready: /m.test(read(log)), BUILD_MS)
      assert.not(npm.ended, read(log))
      await fetch(`http://127.0.0.1:${first + 2}/kv/greeting`, { method: 'PUT', body: 'hello' })
      assert.is(await (await fetch(`http://127.0.0.1:${first + 1}/kv/greeting`)).text(), 'hello')
      assert.is(`${execFileSync('git', ['status', '--porcelain'], { cwd: cloned() })}`, '')
    } finally {
      execFileSync(WINE, ['stop'])
    }
  }),
)

withWine("the README's program runs twice, and keeps its state", async () => {
  const [, program = ''] = /^```js\n(.*?)^```/ms.exec(readFileSync(join(cloned(), 'README.md'), 'utf8')) ?? []
  writeFileSync(join(cloned(), 'seats.mjs'), program.replace(':7201', `:${await reservePortRange(1)}`))
  for (const output of ['true\n', 'false\n']) assert.is(await run(['node', 'seats.mjs']), output)
})

for (const journal of JOURNAL_KINDS) {
  withWine(`beside two on Linux, a member survives a kill, a checkpoint and a catch-up: ${journal}`, () => {
    const log = join(cloned(), `${journal}.log`)
    const program = (id: number) => (id === 2 ? [WINE, 'node', log, join(cloned(), 'dist/cli/main.js')] : null)
    const flags = ['--journal', journal, '--backlog-limit-bytes', '1000000', '--drain-timeout-ms', '0']
    return LiveCluster.use({ program, flags }, async (cluster) => {
      const client = await connect(cluster.url(0), { learn: false })
      const restart = async (meanwhile: () => Promise<unknown>) => {
        await cluster.stop(2)
        execFileSync(WINE, ['stop'])
        await meanwhile()
        cluster.start(2)
        await cluster.allReady()
        await cluster.converged()
      }
      assert.match((await cluster.status(0)).warnings.join(), /for linux-\w+ on replica 1, Node 22 for win32-x64 on/)
      await fetch(`${cluster.url(2)}/kv/first`, { method: 'PUT', body: 'from Windows' })
      await restart(() => client.increment('n'))

      // A backup begins with a checkpoint, and the second replaces the first.
      for (let i = 0; i < 2; i++) {
        const response = await fetch(`${cluster.url(2)}/backup`)
        assert.ok(response.ok, await response.text())
      }
      const [peer, port] = (await freePorts(2)).map((one) => `127.0.0.1:${one}`) as [string, string]
      const second = ['replica', '--id', '0', '--peers', peer, '--client', port, '--data', join(cluster.folder, '2')]
      await new Cli(second, {}, program(2) ?? []).exited()
      assert.match(read(log), 'is in use by another process', read(log))
      await restart(() => client.increment('n'))

      await restart(async () => {
        for (let i = 0; i < 4; i++) await client.put(`large ${i}`, 'x'.repeat(400_000))
        await until('the peers drop their backlog', async () => (await cluster.status(0)).rollovers > 0)
      })
      assert.match(read(log), 'fetching a checkpoint from a peer')
      await restart(() => client.increment('n'))
      for (const [key, value] of Object.entries({ first: 'from Windows', n: '3' }))
        assert.is(await (await fetch(`${cluster.url(2)}/kv/${key}`)).text(), value)
      await client.close()
    })
  })
}

withWine('the fast tier passes, and skips only what runner/allowed-skips.ts explains', async () => {
  const all = findTests({ folder: 'test', words: [], containing: undefined })
  const files = all.filter((file) => tierOf(file) === 'fast')
  while (files.length > 0) {
    const output = await run(['npm', 'test', '--', ...files.splice(0, FILES_PER_RUN)])
    console.log(output.match(/^( {2}skipped|\d+ passed).*/gm)?.join('\n'))
  }
})

test.after(() => {
  if (clone === undefined) return
  execFileSync(WINE, ['stop'])
  rmSync(clone, { recursive: true })
})

test.run()
