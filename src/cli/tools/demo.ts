import { closeSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync, statSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { connect } from '../../client/index.ts'
import type { Status } from '../../consensus/node/base/requests.ts'
import { Replica } from '../../embedded/replica.ts'
import { serveClients } from '../../server/http/server.ts'
import { ReplicaExit, replicaExit } from '../../server/outcomes.ts'
import { PrintingMachine } from '../../store/printing.ts'
import { Exit } from '../base/output.ts'
import { freePortRange } from '../base/ports.ts'
import { printError } from '../base/print-error.ts'
import { configurationError, type Settings } from '../base/settings.ts'
import { askToStop, Shutdown, stopSignal, untilAborted } from '../base/stop.ts'
import { allReady, Children, childEnvironment, makeDataDirectory, type PlannedReplica } from '../cluster/cluster.ts'
import type { demo, demoReplica } from '../definitions/commands.ts'
import { fetchStatus } from '../diagnostics/status.ts'

const HOST = '127.0.0.1'
const IDS = [0, 1, 2] as const
const VICTIM = 2
const POLL_MS = 10

/** Fractions of the commands: completed before one replica is killed, and proposed before it is back. */
const BEFORE_KILL = 1 / 3
const BEFORE_RETURN = 2 / 3

/** The time for all replicas to execute what is committed, once nothing is proposed any more. */
const CATCH_UP_MS = 20_000

/** Runs the demonstration and prints its findings to stdout; resolves with the exit code. */
export async function runDemo(settings: Settings<typeof demo.flags>): Promise<number> {
  const { data, limitMs } = settings
  const stop = stopSignal()
  const directory = data === undefined ? mkdtempSync(join(tmpdir(), 'epaxos-demo-')) : emptyDirectory(resolve(data))
  const members = await membersIn(directory, settings)
  const finished = new AbortController()
  const timer = setTimeout(() => finished.abort(new Error(`timed out after ${limitMs / 1000} s`)), limitMs)
  void untilAborted(stop).then(() => finished.abort())
  const replicas: Children[] = []
  const start = (member: PlannedReplica) => {
    finished.signal.throwIfAborted()
    const one = new Children([member], childEnvironment(undefined), ({ id }, { exitCode, signalCode }) => {
      const isMeant = exitCode === 0 || signalCode === 'SIGKILL'
      if (!isMeant) finished.abort(new Error(`replica ${id} exited (${signalCode ?? `exit code ${exitCode}`})`))
    })
    replicas.push(one)
    return one
  }
  try {
    const ended = untilAborted(finished.signal).then(() => Promise.reject(finished.signal.reason))
    return await Promise.race([perform(settings, members, start, finished.signal), ended])
  } catch (error) {
    if (!stop.aborted) printError(`demo: ${(error as Error).message}`)
    // The clients are still waiting for responses.
    askToStop()
    return Exit.failed
  } finally {
    clearTimeout(timer)
    for (const one of replicas) one.kill()
    await Promise.all(replicas.map((one) => one.allEnded()))
    if (data === undefined) rmSync(directory, { recursive: true, force: true })
  }
}

/** Creates the directory. Throws an `EpaxosError` with code `configuration` if it is not empty. */
function emptyDirectory(path: string): string {
  makeDataDirectory(path)
  const [name] = readdirSync(path)
  if (name === undefined) return path
  throw configurationError(`--data ${path}: the demo needs an empty directory, but this one contains ${name}`)
}

type DemoReplica = Awaited<ReturnType<typeof membersIn>>[number]

async function membersIn(directory: string, { durability, engine }: Settings<typeof demo.flags>) {
  const first = await freePortRange(2 * IDS.length)
  const peers = IDS.map((id) => `${HOST}:${first + IDS.length + id}`).join()
  return IDS.map((id) => {
    const transcript = join(directory, `transcript-${id}`)
    const where = [
      '--id',
      `${id}`,
      '--peers',
      peers,
      '--client-port',
      `${first + id}`,
      '--data',
      join(directory, `${id}`),
    ]
    const how = ['--transcript', transcript, '--durability', durability, '--engine', engine]
    return { id, transcript, url: `http://${HOST}:${first + id}`, args: ['demo-replica', ...where, ...how] }
  })
}

/** Runs the demo until all replicas have executed all commands and stopped. Resolves with the exit code. */
async function perform(
  { commands, outstanding, durability, limitMs }: Settings<typeof demo.flags>,
  members: readonly DemoReplica[],
  start: (member: PlannedReplica) => Children,
  signal: AbortSignal,
): Promise<number> {
  const replicas = members.map(start)
  await allReady(members, signal)
  printLine(`three replicas, pids ${replicas.flatMap(({ pids }) => pids).join(', ')}`)
  const share = Math.ceil(commands / members.length)
  const lines = members.map(({ id }) => Array.from({ length: share }, (_, i) => `client ${id} says ${i + 1}`))
  const expected = lines.flat()
  let completed = 0
  /** Each client uses the replica with the same id, and fails over while that replica is down. */
  const propose = async (id: number, from: number, to: number) => {
    const urls = [...members.slice(id), ...members.slice(0, id)].map(({ url }) => url)
    const client = await connect(urls, { learn: false, openTimeoutMs: limitMs, requestTimeoutMs: limitMs })
    const left = (lines[id] as string[]).slice(from, to).values()
    const work = async () => {
      for (const line of left) {
        await client.execute(Buffer.from(line))
        completed++
      }
    }
    await Promise.all(Array.from({ length: outstanding }, work))
    await client.close()
  }
  const killAndRestart = async () => {
    while (completed < expected.length * BEFORE_KILL) await pause(POLL_MS, undefined, { signal })
    replicas[VICTIM]?.kill()
    await replicas[VICTIM]?.allEnded()
    printLine(`replica ${VICTIM} killed after ${completed} acknowledged commands`)
    const victim = members[VICTIM] as DemoReplica
    replicas[VICTIM] = start(victim)
    await allReady([victim], signal)
    printLine(`replica ${VICTIM} is back, pid ${replicas[VICTIM].pids}, after ${completed} acknowledged commands`)
  }
  const before = Math.floor(share * BEFORE_RETURN)
  await Promise.all([...IDS.map((id) => propose(id, 0, before)), durability === 'fsync' && killAndRestart()])
  await Promise.all(IDS.map((id) => propose(id, before, share)))
  const transcripts = members.map(({ transcript }) => transcript)
  await allPrinted(transcripts, Buffer.byteLength(`${expected.join('\n')}\n`), signal)
  const status = await Promise.all(members.map(({ url }) => fetchStatus({ url, timeoutMs: limitMs })))
  await Promise.all(replicas.map((one) => one.stop(0)))
  return judge(transcripts, expected, status)
}

async function allPrinted(transcripts: readonly string[], bytes: number, signal: AbortSignal): Promise<void> {
  for (const deadline = performance.now() + CATCH_UP_MS; ; await pause(POLL_MS, undefined, { signal })) {
    const sizes = transcripts.map((transcript) => statSync(transcript).size)
    if (sizes.every((size) => size >= bytes)) return
    if (performance.now() >= deadline) throw new Error(`the transcripts have ${sizes.join(', ')} of ${bytes} bytes`)
  }
}

function judge(files: readonly string[], expected: readonly string[], status: readonly Status[]): number {
  const transcripts = files.map((file) => readFileSync(file))
  const problems = problemsOf(transcripts, expected)
  printLine('', 'transcript excerpt:', ...sampleOf(transcripts[0] as Buffer).map((line) => `  ${line}`), '')
  const total = (of: (status: Status) => number) => status.reduce((sum, one) => sum + of(one), 0)
  // Every replica counts the same cycles and no-ops.
  const most = (name: 'cycles' | 'noop') => Math.max(...status.map(({ counts }) => counts[name]))
  printLine(
    `commands                     ${expected.length}`,
    `dependency cycles            ${most('cycles')}`,
    `fast path / slow path        ${total(({ counts }) => counts.fast)} / ${total(({ counts }) => counts.slow)}`,
    `recovered, of which no-ops   ${total(({ counts }) => counts.recovered)}, ${most('noop')}`,
    problems.length === 0 ? 'the three transcripts are equal, byte for byte, and nothing is missing' : 'FAILED:',
    ...problems.map((problem) => `  ${problem}`),
  )
  return problems.length === 0 ? Exit.done : Exit.failed
}

function printLine(...lines: readonly string[]): void {
  process.stdout.write(`${lines.join('\n')}\n`)
}

const SAMPLE_LINES = 12

/** Checks that the transcripts are equal and contain each expected line once. Returns the problems found. */
export function problemsOf(transcripts: readonly Buffer[], expected: readonly string[]): string[] {
  const problems: string[] = []
  const [first, ...others] = transcripts as [Buffer, ...Buffer[]]
  for (const [i, other] of others.entries()) {
    if (!other.equals(first)) problems.push(`transcript ${i + 1} differs from transcript 0 ${difference(first, other)}`)
  }
  const counts = new Map<string, number>()
  for (const line of linesOf(first)) counts.set(line, (counts.get(line) ?? 0) + 1)
  for (const line of expected) {
    const count = counts.get(line) ?? 0
    if (count !== 1) problems.push(`${count} times: ${line}`)
    counts.delete(line)
  }
  for (const line of counts.keys()) problems.push(`never proposed: ${line}`)
  return problems
}

/** Lines from the middle of a transcript. */
export function sampleOf(transcript: Buffer): string[] {
  const lines = linesOf(transcript)
  const start = Math.max(0, Math.floor((lines.length - SAMPLE_LINES) / 2))
  return lines.slice(start, start + SAMPLE_LINES).map((line, i) => `${start + i + 1}: ${line}`)
}

function difference(a: Buffer, b: Buffer): string {
  const [left, right] = [linesOf(a), linesOf(b)]
  const at = left.findIndex((line, i) => line !== right[i])
  const line = at < 0 ? left.length : at
  return `in line ${line + 1}: "${left[line] ?? ''}" and "${right[line] ?? ''}"`
}

function linesOf(transcript: Buffer): string[] {
  return transcript.toString('utf8').split('\n').slice(0, -1)
}

/** A distinct cluster name, so that the demo and a real cluster reject each other's data. */
const CLUSTER = 'demo'

/** One replica of the printing machine: writes what it executes to a file. */
export async function runDemoReplica(settings: Settings<typeof demoReplica.flags>): Promise<number> {
  const { id, peers, clientPort: port, data, durability, engine, transcript } = settings
  const shutdown = new Shutdown()
  const file = openSync(transcript, 'w')
  const machine = new PrintingMachine((line) => writeSync(file, `${line}\n`))
  try {
    const onFailure = (error: Error) => shutdown.fail(error)
    const options = { id, peers: peers.split(','), data, durability, engine }
    const replica = await Replica.open({ ...options, cluster: CLUSTER, machine, onFailure })
    try {
      const server = await serveClients(replica, { host: '127.0.0.1', port })
      await shutdown.requested.finally(() => server.close())
    } finally {
      await replica.close()
    }
    return ReplicaExit.stopped
  } catch (error) {
    process.stderr.write(`replica ${id}: ${(error as Error).message}\n`)
    return replicaExit(error)
  } finally {
    closeSync(file)
    Shutdown.detachFromParent()
  }
}
