import { type ChildProcess, spawn } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { DEFAULT_JOURNAL, JOURNAL_KINDS, type JournalKind } from '../../../src/consensus/storage/journal.ts'
import { Cli, killAllCli, withFolder } from '../../support/cli.ts'
import { reservePortRange } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { isRunning } from '../../support/running.ts'
import { sideBySide } from '../../support/side-by-side.ts'
import { until } from '../../support/until.ts'

const test = sideBySide('a replica whose disk hangs', 4)
const withStrace = requiring(test, 'strace --attach')

test.after(killAllCli)

/** Longer than signals that are one request. */
const LATER_MS = 700

/** No limit that a test reaches. */
const LONG_MS = 3_000_000

/** Makes all disk syncs of this process hang. */
async function hang(pid: number): Promise<ChildProcess> {
  const calls = 'fsync,fdatasync,pwritev'
  const delay = ['-e', `trace=${calls}`, '-e', `inject=${calls}:delay_enter=600000000`]
  const strace = spawn('strace', ['-f', '-o', '/dev/null', ...delay, '-p', String(pid)], {
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  let output = ''
  strace.stderr?.setEncoding('utf8').on('data', (text) => {
    output += text
  })
  await until(() => /attached|not permitted/.test(output) || strace.exitCode !== null, 'strace')
  assert.match(output, /attached/)
  return strace
}

/** Stops a replica that waits for its disk. Resolves with the signal that ended it; null if none did. */
async function endOf(
  journal: JournalKind,
  requestTimeoutMs: number,
  stop: (cli: Cli) => Promise<void>,
): Promise<string | null> {
  return await withFolder(async (folder) => {
    const port = await reservePortRange(2)
    const where = ['--peers', `127.0.0.1:${port}`, '--client', `127.0.0.1:${port + 1}`, '--data', join(folder, '0')]
    const how = ['--journal', journal, '--request-timeout-ms', String(requestTimeoutMs)]
    // Node.js writes its compile cache when the process ends, which would hang too.
    const cli = new Cli(['replica', '--id', '0', ...where, ...how], { env: { NODE_DISABLE_COMPILE_CACHE: '1' } })
    await until(() => /"ready"/.test(cli.stderr), 'the replica')
    const strace = await hang(cli.pid)
    try {
      void fetch(`http://127.0.0.1:${port + 1}/kv/k`, { method: 'PUT', body: 'v' }).catch(() => {})
      await until(() => /"not ready: the disk is unresponsive"/.test(cli.stderr), 'the line about the disk')
      await stop(cli)
      assert.is(cli.stderr.split('the disk is unresponsive"').length, 2, 'one line for one reason')
      await until(() => !isRunning(cli.pid), 'the end')
    } finally {
      // Its parent and clients see the exit only after the tracer has detached.
      strace.kill('SIGKILL')
    }
    await cli.exited()
    return cli.process.signalCode
  })
}

for (const journal of JOURNAL_KINDS) {
  withStrace(`exits within a time limit when it is asked to stop, and logs why: journal ${journal}`, async () => {
    const signal = await endOf(journal, 100, async (cli) => {
      cli.process.kill('SIGTERM')
      await until(() => /shutdown timed out/.test(cli.stderr), 'the reason')
    })
    assert.is(signal, 'SIGTERM')
  })
}

withStrace('ends at once at a second signal', async () => {
  const signal = await endOf(DEFAULT_JOURNAL, LONG_MS, async (cli) => {
    cli.process.kill('SIGTERM')
    await pause(LATER_MS)
    cli.process.kill('SIGINT')
  })
  assert.is(signal, 'SIGINT')
})

test('a cluster whose replicas do not stop ends at once at a second signal, and they with it', () =>
  withFolder(async (folder) => {
    const port = await reservePortRange(4)
    const ports = ['--client-port', `${port}`, '--peer-port', `${port + 2}`, '--redis-port', '0', '--replicas', '2']
    const cli = new Cli(['cluster', ...ports, '--data', folder, '--request-timeout-ms', String(LONG_MS)])
    await cli.says(/^ready/m)
    const replicas = [...cli.stdout.matchAll(/^replica \d {2}pid (\d+)/gm)].map(([, pid]) => Number(pid))
    assert.is(replicas.length, 2)
    for (const pid of replicas) process.kill(pid, 'SIGSTOP')
    cli.process.kill('SIGTERM')
    await pause(LATER_MS)
    const { code, stdout } = await cli.kill('SIGTERM')
    assert.is(code, 1)
    assert.match(stdout, /were killed$/m)
    assert.not.ok(replicas.some(isRunning))
  }))

test.run()
