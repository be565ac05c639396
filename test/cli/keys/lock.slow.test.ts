import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli, killAllCli, PROGRAM, runCli, withFolder } from '../../support/cli.ts'
import { reservePortRange } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { isRunning } from '../../support/running.ts'
import { assertWithin } from '../../support/time-limits.ts'
import { until } from '../../support/until.ts'

const test = suite('epaxos lock and elect')
let cluster: Cli
let url: string

test.before(async () => {
  const port = await reservePortRange(6)
  const ports = ['--client-port', `${port}`, '--peer-port', `${port + 3}`, '--redis-port', '0']
  cluster = new Cli(['cluster', '--durability', 'memory', ...ports], { group: true })
  await cluster.says(/^ready/m)
  url = `http://127.0.0.1:${port}`
})
test.after(killAllCli)

/** Runs a script of a shell while the lock is held. */
function locked(name: string, script: string, ...flags: string[]): Cli {
  return new Cli(['lock', name, '--url', url, ...flags, '--', 'bash', '-c', script], { group: true })
}

test('the exit code is that of the command; it finds a greater token each time', async () => {
  const [first, second] = await Promise.all(
    ['exit 7', 'kill -KILL $$'].map((end) => locked('codes', `echo $EPAXOS_LOCK_TOKEN; ${end}`).exited()),
  )
  assert.equal([first!.code, second!.code], [7, 128 + 9])
  assert.equal([first!.stdout, second!.stdout].sort(), ['1\n', '2\n'])
  const run = async (...line: string[]) => await runCli(['lock', 'codes', '--url', url, '--', ...line])
  const absent = await run('echo hi')
  assert.is(absent.code, 127)
  assert.match(absent.stderr, "command not found: echo hi (to run a shell command line: sh -c 'echo hi')")
  assert.is((await run('/etc/passwd')).code, 126)
  assert.is((await locked('codes', 'echo $EPAXOS_LOCK_TOKEN').exited()).stdout, '5\n')
})

test('of several that wait one runs at a time, and no two have the same token', () =>
  withFolder(async (folder) => {
    const log = join(folder, 'log')
    const script = `echo "begin $EPAXOS_LOCK_TOKEN" >> ${log}; sleep 0.3; echo "end $EPAXOS_LOCK_TOKEN" >> ${log}`
    const all = await Promise.all([1, 2, 3].map(() => locked('line', script).exited()))
    assert.equal(
      all.map(({ code }) => code),
      [0, 0, 0],
    )
    assert.is(readFileSync(log, 'utf8'), [1, 2, 3].map((token) => `begin ${token}\nend ${token}\n`).join(''))
  }))

test('elect is the same among candidates, and others learn the value', async () => {
  const leader = new Cli(['elect', 'job', '--url', url, '--value', 'host-1', '--', 'sh', '-c', 'echo leads; sleep 60'])
  await leader.says(/leads/)
  assert.match((await runCli(['get', 'leaders/job/holder', '--url', url])).stdout, /host-1\n$/)
  const other = await runCli(['elect', 'job', '--url', url, '--wait', '0', '--', 'true'])
  assert.equal([other.code, other.stderr], [124, 'epaxos: elect: job is held by another client (held)\n'])
  assert.is((await leader.kill('SIGTERM')).code, 128 + 15)
  assert.is((await runCli(['elect', 'job', '--url', url, '--wait', '0', '--', 'true'])).code, 0)
})

test('Ctrl-C reaches the command, and the lock is released only when all its processes have exited', () =>
  withFolder(async (folder) => {
    const end = join(folder, 'end')
    const background = `(trap '' INT; until [ -e ${end} ]; do sleep 0.1; done; echo done) &`
    const holder = locked(
      'ctrl-c',
      `${background} trap 'echo ends; exit 5' INT; echo runs; while :; do sleep 0.1; done`,
    )
    await holder.says(/runs/)
    const next = locked('ctrl-c', 'echo next')
    holder.signalGroup('SIGINT')
    await holder.says(/ends/)
    await until(() => holder.stderr.includes('until its remaining processes exit'), 'the reason for the wait')
    assert.is(next.stdout, '')
    writeFileSync(end, '')
    assert.equal([(await holder.exited()).code, holder.stdout], [5, 'runs\nends\ndone\n'])
    assert.is((await next.exited()).stdout, 'next\n')
  }))

test('a command that Ctrl-C ends takes the shell along, and so does one that never began', async () => {
  const holder = locked('loop', 'echo runs; sleep 60')
  await holder.says(/runs/)
  const waiting = locked('loop', 'echo never')
  await until(() => waiting.stderr.includes('waiting for loop'), 'the reason for the wait')
  for (const cli of [waiting, holder]) {
    cli.signalGroup('SIGINT')
    await cli.exited()
    assert.is(cli.process.signalCode, 'SIGINT')
  }
  assert.is(waiting.stdout, '')
  assert.is((await locked('loop', 'true', '--wait', '0').exited()).code, 0)
})

/** `timeout` moves itself and its command to a process group of their own. */
const withTimeout = requiring(test, '/proc', 'timeout')

/** Runs `work` under `timeout` inside a locked script. Resolves with the pid of the work when that has started. */
async function lockedWithTimeout(name: string, work: string, rest: string): Promise<[Cli, number]> {
  const holder = locked(name, `timeout 60 sh -c 'echo $$; exec >&- 2>&-; ${work}' 2>&- ${rest}`)
  return [holder, Number((await holder.says(/(\d+)\n/))[1])]
}

/** Whether the process still ran when `epaxos lock` ended. Ends it. */
async function outlives(holder: Cli, pid: number): Promise<boolean> {
  await until(() => holder.process.exitCode !== null, 'the end of epaxos lock')
  const runs = isRunning(pid)
  if (runs) process.kill(pid, 'SIGKILL')
  return runs
}

withTimeout('work that has left the process group is killed when the lock is lost', async () => {
  const [holder, pid] = await lockedWithTimeout('taken', 'trap "" TERM; exec sleep 60', '; true')
  await runCli(['del', 'locks/taken/holder', '--url', url])
  assert.equal([await outlives(holder, pid), holder.process.exitCode], [false, 123])
})

withTimeout('a signal reaches work that has left the process group', async () => {
  const [holder, pid] = await lockedWithTimeout('signalled', 'exec sleep 60', '; true')
  holder.process.kill('SIGTERM')
  assert.not(await outlives(holder, pid))
})

withTimeout('the lock is held until work that has left the process group has ended', async () => {
  const [holder, pid] = await lockedWithTimeout('background', 'exec sleep 60', '& sleep 1')
  try {
    await until(() => holder.stderr !== '' || holder.process.exitCode !== null, 'the end of the script')
    assert.is((await locked('background', 'true', '--wait', '0').exited()).code, 124)
  } finally {
    process.kill(pid, 'SIGKILL')
  }
  await holder.exited()
  assert.is((await locked('background', 'true', '--wait', '0').exited()).code, 0)
})

/** Resolves when the process has ended. Ends it if that takes too long. */
async function untilEnded(pid: number): Promise<void> {
  try {
    await until(() => !isRunning(pid), 'the end of the command')
  } finally {
    if (isRunning(pid)) process.kill(pid, 'SIGKILL')
  }
}

withTimeout('kill -9 of epaxos, or of its process group, ends all processes of the command', async () => {
  const kills = [(cli: Cli) => cli.process.kill('SIGKILL'), (cli: Cli) => cli.signalGroup('SIGKILL')]
  for (const [i, kill] of kills.entries()) {
    const [holder, pid] = await lockedWithTimeout(`killed-${i}`, 'trap "" TERM; exec sleep 600', '; true')
    kill(holder)
    await untilEnded(pid)
  }
})

test('the command of a stopped epaxos is killed, and the lock counts as lost', async () => {
  const holder = locked('stopped', 'echo $$; exec sleep 600', '--ttl', '5s')
  const pid = Number((await holder.says(/(\d+)\n/))[1])
  holder.process.kill('SIGSTOP')
  await untilEnded(pid).finally(() => holder.process.kill('SIGCONT'))
  assert.is((await holder.exited()).code, 123)
})

test('kill -9 of the parent of the command ends the command, and releases the lock', async () => {
  // The signal is forwarded only when epaxos knows the process.
  const script = 'trap "echo $$ $PPID; exec sleep 600" USR2; echo runs; while :; do sleep 0.1; done 2>&-'
  const holder = locked('orphan', script)
  await holder.says(/runs/)
  holder.process.kill('SIGUSR2')
  const [, pid, parent] = await holder.says(/(\d+) (\d+)\n/)
  process.kill(Number(parent), 'SIGKILL')
  await untilEnded(Number(pid))
  assert.is((await holder.exited()).code, 128 + 9)
  assert.is((await locked('orphan', 'true', '--wait', '0').exited()).code, 0)
})

/** Linux shows this process as a zombie, although its second thread runs on. */
const WITHOUT_MAIN_THREAD = `import ctypes, os, threading, time
threading.Thread(target=time.sleep, args=[60]).start()
print(os.getpid(), flush=True)
ctypes.CDLL(None).pthread_exit(None)`

const withPython = requiring(test, '/proc', 'python3')

withPython('the lock is held while a process whose main thread has ended runs on', async () => {
  const holder = locked('threads', `python3 -c '${WITHOUT_MAIN_THREAD}' 2>&- &`)
  const pid = Number((await holder.says(/(\d+)\n/))[1])
  try {
    await until(() => !isRunning(pid), 'the end of the main thread')
    assert.is((await locked('threads', 'true', '--wait', '1s').exited()).code, 124)
  } finally {
    process.kill(pid, 'SIGKILL')
  }
  assert.is((await holder.exited()).code, 0)
})

test('the cron example of the help runs a short job once, although the machines start in turn', async () => {
  const [, flags = ''] = /epaxos lock nightly (.*) -- /.exec((await runCli(['lock', '--help'])).stdout) ?? []
  const codes: (number | null)[] = []
  for (let machine = 0; machine < 3; machine++) {
    codes.push((await locked('nightly', 'sleep 0.3', ...flags.split(' ')).exited()).code)
  }
  assert.equal(codes, [0, 124, 124])
})

test('a usage error is 2, and an unreachable cluster is 125', async () => {
  for (const args of [['a'], ['a', '--ttl', '4s', '--', 'true'], ['a', 'ls', '-la'], ['a', '']]) {
    assert.is((await runCli(['lock', ...args, '--url', url])).code, 2, String(args))
  }
  const nowhere = `http://127.0.0.1:${await reservePortRange(1)}`
  const { code, stderr } = await runCli(['lock', 'a', '--url', nowhere, '--', 'true'])
  assert.is(code, 125)
  assert.match(stderr, /unreachable/)
  // A secret in a pipe is read once, so this gets as far.
  const piped = ['bash', '-c', 'exec "$@" --secret-file <(echo 0123456789) -- true', 'bash', process.execPath, PROGRAM]
  assert.is((await new Cli(['lock', 'a', '--url', nowhere], {}, piped).exited()).code, 125)
})

test('a standby keeps waiting while there is no quorum, and --wait still applies', async () => {
  const others = [...cluster.stdout.matchAll(/pid (\d+)/g)].slice(1).map(([, pid]) => Number(pid))
  for (const pid of others) process.kill(pid, 'SIGSTOP')
  try {
    const flags = ['--timeout-ms', '3000']
    const standby = locked('away', 'echo got it', ...flags)
    const { code } = await locked('away', 'echo never', '--wait', '1s', ...flags).exited()
    assert.is(code, 125)
    await until(() => standby.stderr.includes('still waiting'), 'the reason for the wait')
    for (const pid of others) process.kill(pid, 'SIGCONT')
    assert.equal([(await standby.exited()).code, standby.stdout], [0, 'got it\n'])
  } finally {
    for (const pid of others) process.kill(pid, 'SIGCONT')
  }
})

const TTL_MS = 6000

test('when the cluster is gone, all processes get SIGTERM at half of the TTL, and SIGKILL before it ends', () =>
  withFolder(async (folder) => {
    const [signalled, beat] = [join(folder, 'told'), join(folder, 'beat')]
    const now = 'date +%s%3N'
    // The child of the command ignores SIGTERM, and writes until it is killed. It appends, because SIGKILL could
    // leave a rewritten file empty.
    const child = `(trap '' TERM; while :; do ${now} >> ${beat}; sleep 0.05; done) &`
    const script = `${child} echo $!; trap '${now} > ${signalled}; exit 0' TERM; while :; do sleep 0.05; done`
    const holder = locked('lost', script, '--ttl', `${TTL_MS}ms`)
    const [, pid] = await holder.says(/(\d+)\n/)
    // It is renewed meanwhile.
    await new Promise((resolve) => setTimeout(resolve, TTL_MS))
    assert.not(existsSync(signalled))
    const goneMs = Date.now()
    cluster.signalGroup('SIGKILL')
    const { code, stderr } = await holder.exited()
    assert.equal([code, isRunning(Number(pid))], [123, false])
    assert.match(stderr, /failed to renew lost; stopping the command/)
    const signalledMs = Number(readFileSync(signalled, 'utf8')) - goneMs
    const lastMs = Number(readFileSync(beat, 'utf8').trimEnd().split('\n').at(-1)) - goneMs
    assert.ok(signalledMs >= 0 && lastMs > signalledMs, `SIGTERM after ${signalledMs} ms, SIGKILL after ${lastMs} ms`)
    // The TTL counts from the last renewal, which was up to a fifth of the TTL earlier.
    assertWithin(TTL_MS / 2 - signalledMs, TTL_MS / 5 + 500, 'how early SIGTERM came')
    assertWithin(signalledMs, TTL_MS / 2 + 500, 'the time until SIGTERM')
    assertWithin(lastMs, TTL_MS, 'the time until SIGKILL')
  }))

test.run()
