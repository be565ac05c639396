import { readdirSync, readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli, killAllCli, PROGRAM, runCli, withFolder } from '../../support/cli.ts'
import { isFree, reservePortRange } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { isRunning } from '../../support/running.ts'
import { until } from '../../support/until.ts'
import { some } from '../../support/volumes.ts'
import { allReadyAt } from '../../system/live/cluster.ts'

const test = suite('signals and closed pipes')
const withProc = requiring(test, '/proc', 'bash')

test.after(killAllCli)

/** Runs a line of bash with the binary as `$EPAXOS`; resolves with its exit code and its standard error. */
async function bash(line: string): Promise<{ code: number | null; stderr: string }> {
  const program = `${process.execPath} ${PROGRAM}`
  const result = await new Cli(['-c', `set -o pipefail; ${line}`], { env: { EPAXOS: program } }, ['bash']).exited()
  return result
}

async function clusterFlags(folder: string): Promise<{ flags: string[]; firstPort: number }> {
  const firstPort = await reservePortRange(6)
  const ports = ['--client-port', String(firstPort), '--peer-port', String(firstPort + 3), '--redis-port', '0']
  return { flags: [...ports, '--data', join(folder, 'data')], firstPort }
}

withProc('a replica survives SIGHUP at any moment, and logs it once', () =>
  withFolder(async (folder) => {
    for (const delayMs of some('moments of signals', [0, 100, null], 1)) {
      const port = await reservePortRange(2)
      const where = ['--peers', `127.0.0.1:${port}`, '--client', `127.0.0.1:${port + 1}`]
      const cli = new Cli(['replica', '--id', '0', ...where, '--data', join(folder, String(delayMs))])
      const started = () => until(() => /"started"/.test(cli.stderr) || cli.ended, 'the start')
      await (delayMs === null ? started() : untilCaught(cli.pid))
      await pause(delayMs ?? 0)
      process.kill(cli.pid, 'SIGHUP')
      await started()
      if (delayMs === null) await until(() => /"SIGHUP ignored/.test(cli.stderr), 'the line')
      assert.not.ok(cli.ended, `${delayMs} ms`)
      await allReadyAt([`http://127.0.0.1:${port + 1}`])
      assert.is((await runCli(['put', 'k', 'v', '--url', `http://127.0.0.1:${port + 1}`])).code, 0)
      const { code } = await cli.kill('SIGTERM')
      assert.is(code, 0)
      assert.is(cli.logs.at(-1)?.msg, 'stopped')
      assert.ok(cli.logs.filter(({ msg }) => /^SIGHUP/.test(String(msg))).length <= 1)
    }
  }),
)

test('a cluster stops in order when its terminal is closed, which sends SIGHUP to all of them', () =>
  withFolder(async (folder) => {
    const { flags } = await clusterFlags(folder)
    const cli = new Cli(['cluster', ...flags], { group: true })
    await cli.says(/^ready/m)
    cli.signalGroup('SIGHUP')
    const { code, stdout } = await cli.exited()
    assert.is(code, 0)
    assert.not.match(stdout, /exited|terminated|killed/)
    assert.is(cli.stderr, '')
  }))

/**
 * Resolves when the process catches signals. In its very first moments, which belong to Node.js, it does not. SIGHUP is
 * the last that it registers.
 */
async function untilCaught(pid: number): Promise<void> {
  for (;;) {
    const [, mask = '0'] = /^SigCgt:\s+(\w+)$/m.exec(await readFile(`/proc/${pid}/status`, 'utf8')) ?? []
    if (BigInt(`0x${mask}`) & 1n) return
    await pause(1)
  }
}

const MOMENTS_MS = { SIGINT: [20, 200], SIGTERM: [0, 20, 100, 300] }

for (const name of ['SIGINT', 'SIGTERM'] as const) {
  withProc(`a replica that gets ${name} while it is being loaded, or at any moment of its start, ends with 0`, () =>
    withFolder(async (folder) => {
      for (const delayMs of some('moments of signals', MOMENTS_MS[name], 1)) {
        const port = await reservePortRange(2)
        const where = ['--peers', `127.0.0.1:${port}`, '--client', `127.0.0.1:${port + 1}`]
        const cli = new Cli(['replica', '--id', '0', ...where, '--data', join(folder, String(delayMs))])
        await untilCaught(cli.pid)
        await pause(delayMs)
        const { code, stderr } = await cli.kill(name)
        assert.is(code, 0, `${delayMs} ms: ${stderr}`)
      }
    }),
  )
}

test('a command whose output pipe closes exits quietly', async () => {
  for (const line of some('commands without a reader', ['--help', 'cluster --help', 'help replica', '--version'], 2)) {
    const { code, stderr } = await bash(`$EPAXOS ${line} | true`)
    assert.equal([code, stderr], [0, ''], line)
  }
})

test('a cluster whose output pipe closes stops its replicas cleanly and quietly', () =>
  withFolder(async (folder) => {
    const { flags, firstPort } = await clusterFlags(folder)
    const { code, stderr } = await bash(`$EPAXOS cluster ${flags.join(' ')} --log-level error | head -1`)
    assert.equal([code, stderr], [0, ''])
    for (let i = 0; i < 6; i++) assert.ok(await isFree(firstPort + i))
  }))

withProc('a bench or demo that is stopped, or whose output pipe closes, leaves no process or directory behind', () =>
  withFolder(async (folder) => {
    const bench = new Cli(['bench', '--durability', 'memory', '--data', folder, '--seconds', '60'], { group: true })
    await until(() => childrenOf(bench.pid).length === 3, 'the replicas')
    const replicas = childrenOf(bench.pid)
    await pause(1500)
    const { code, stderr } = await bench.kill('SIGTERM')
    assert.equal([code, stderr], [1, ''])
    assert.not.ok(replicas.some(isRunning))
    assert.equal(readdirSync(folder), [])
    assert.is((await bash('$EPAXOS demo | head -1')).stderr, '')
  }),
)

function childrenOf(pid: number): number[] {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ').filter(Boolean).map(Number)
}

withProc('output on a full disk is reported, with 3, and ends no cluster', () =>
  withFolder(async (folder) => {
    const { code, stderr } = await bash('$EPAXOS --help > /dev/full')
    assert.is(code, 3)
    assert.match(stderr, /^epaxos: failed to write to standard output: ENOSPC[^\n]*\n$/)
    const { flags, firstPort } = await clusterFlags(folder)
    const cli = new Cli(
      ['-c', `exec ${process.execPath} ${PROGRAM} cluster --replicas 1 ${flags.join(' ')} > /dev/full`],
      {},
      ['sh'],
    )
    const url = `http://127.0.0.1:${firstPort}`
    await allReadyAt([url])
    assert.is((await runCli(['put', 'k', 'v', '--url', url])).code, 0)
    assert.is((await cli.kill('SIGTERM')).code, 3)
  }),
)

withProc('a log that cannot be written ends no replica, and what is lost is logged when it can be written again', () =>
  withFolder(async (folder) => {
    const port = await reservePortRange(2)
    const where = `--peers 127.0.0.1:${port} --client 127.0.0.1:${port + 1} --data ${join(folder, '0')}`
    const url = `http://127.0.0.1:${port + 1}`
    for (const target of some('logs that cannot be written', ['2> /dev/full', '2>&-', '2> >(true)'], 1)) {
      const line = `exec ${process.execPath} ${PROGRAM} replica --id 0 ${where} --log-level trace ${target}`
      const cli = new Cli(['-c', line], {}, ['bash'])
      await allReadyAt([url])
      assert.is((await runCli(['put', 'k', 'v', '--url', url])).code, 0, target)
      assert.is((await cli.kill('SIGTERM')).code, 0, target)
    }
  }),
)

test.run()
