/**
 * Measures the code path of one request: how often it enters a function of `src` on one replica, which files and
 * functions these are, and which calls cross files. That replica runs an instrumented copy of the build that logs every
 * function entry; two more replicas in the same process, and the clients, run the normal build. Time is frozen during a
 * walk, and only what many walks have in common counts, which excludes heartbeats and timers. A membership change needs
 * timers, so it counts only what neither a PUT nor an idle replica runs. `WALK_FILES=1` lists the functions with their
 * entry counts, and the calls; `BENCH_PROGRAM` selects another build to compare with. `--put` counts only the entries
 * of a PUT, in a fifth of the time.
 */

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { Agent, request } from 'node:http'
import { tmpdir } from 'node:os'
import { dirname, join, relative } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { fileURLToPath, pathToFileURL } from 'node:url'
import ts from 'typescript-5.6'
import { freePortRange } from '../src/cli/base/ports.ts'
import { encodeGroup } from '../src/consensus/execution/groups.ts'
import { getCommand, putCommand } from '../src/store/encoding/commands.ts'
import { PROGRAM } from './replicas.ts'

type Library = typeof import('../src/index.ts')
type ClientLibrary = typeof import('../src/client/index.ts')

const REPLICAS = 3
const TIMES = 100
/** The maximum pause between two requests, so that they coincide with heartbeats only by chance. */
const PAUSE_MS = 10
/** The time for the other replicas to commit and execute a command after the client got its response. */
const COMMIT_MS = 10
/** Long enough for heartbeats, checks and checkpoints to occur. */
const IDLE_MS = 5000

/** Measures only the walks of a PUT, without the call graph. */
const isShort = process.argv.includes('--put')

const dist = dirname(dirname(PROGRAM))
const logged = join(dist, '..', 'build', 'walk')

/** The code path of a request: how often it entered each `FILE FUNCTION`. */
interface Walk {
  readonly functions: Map<string, number>
  readonly calls: Map<string, number>
}

const names: string[] = []
let walk: Walk | null = null
let stands = false
/** Timers that fired during a walk. */
const waiting: (() => void)[] = []

Object.assign(globalThis, {
  logEntry(id: number) {
    if (walk === null) return
    const name = names[id] as string
    count(walk.functions, name)
    const caller = isShort ? null : callerOf()
    if (caller !== null && fileOf(caller) !== fileOf(name)) count(walk.calls, `${caller} → ${name}`)
  },
})

const { now } = performance
let beganMs = 0
let stoodMs = 0
performance.now = () => (!stands ? now.call(performance) - stoodMs : beganMs)
// The wall clock stands still too. Otherwise the replicas see a clock jump, and lose the agreed time.
const wallOffsetMs = Date.now() - performance.now()
Date.now = () => Math.floor(wallOffsetMs + performance.now())
for (const name of ['setTimeout', 'setInterval'] as const) {
  const start = globalThis[name]
  const unlessWalking = (action: () => void) => () => {
    if (stands) waiting.push(action)
    else action()
  }
  Object.assign(globalThis, { [name]: (action: () => void, ms: number) => start(unlessWalking(action), ms) })
}

copyLogged(dist)
const folder = mkdtempSync(join(tmpdir(), 'epaxos-walk-'))
const port = await freePortRange(REPLICAS + 1)
const peers = Array.from({ length: REPLICAS }, (_, id) => `127.0.0.1:${port + id}`)
const library = async (from: string) => (await import(pathToFileURL(join(from, 'index.js')).href)) as Library
const [ours, walked] = await Promise.all([library(dist), library(logged)])
// Otherwise it depends on the load of the machine whether a PUT waits for the second PreAcceptOk or for the disk.
const timing = await import(pathToFileURL(join(logged, 'consensus', 'protocol', 'timing.js')).href)
timing.DEFAULT_TIMING.recordMs = 1000
const open = async ({ Replica, KeyValueStore }: Library, id: number) =>
  await Replica.open({ id, peers, data: join(folder, `${id}`), machine: new KeyValueStore() })
const replicas = await Promise.all(peers.map((_, id) => open(id === 0 ? walked : ours, id)))
const [taker, other] = replicas as [(typeof replicas)[number], (typeof replicas)[number]]
const server = await walked.serveClients(taker, { host: '127.0.0.1', port: 0 })
const agent = new Agent({ keepAlive: true })
const { connect } = (await import(pathToFileURL(join(dist, 'client', 'index.js')).href)) as ClientLibrary
try {
  await Promise.all(replicas.map((replica) => replica.ready()))
  const client = await connect(`ws://127.0.0.1:${server.port}`, { learn: false })
  const ofPut = await walkOf(putByHttp)
  report('a PUT over HTTP', ofPut)
  report('a PUT over WebSocket', await walkOf(async () => await client.put('key', 'value')))
  report('a PreAccept with its Commit', await walkOf(putElsewhere))
  await client.close()
  if (!isShort) await walkOthers(ofPut)
} finally {
  agent.destroy()
  await Promise.all(replicas.map((replica) => replica.close()))
  await server.close()
  rmSync(folder, { recursive: true })
}
process.exit(0)

async function putByHttp(): Promise<void> {
  const { port } = server
  await new Promise<void>((resolve, reject) => {
    const options = { host: '127.0.0.1', port, agent, method: 'PUT', path: '/kv/key', headers: { 'Content-Length': 5 } }
    request(options, (response) => {
      response.resume().on('end', () => {
        if (response.statusCode === 204) resolve()
        else reject(new Error(`responded with ${response.statusCode}`))
      })
    })
      .on('error', reject)
      .end('value')
  })
}

/** Sends the command to another replica, to measure the work of a non-coordinator up to execution. */
async function putElsewhere(): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    other.submit(encodeGroup([putCommand('key', 'value')]), ({ outcome }) => {
      if (outcome === 'done') resolve()
      else reject(new Error(`failed with outcome ${outcome}`))
    })
  })
  await pause(COMMIT_MS)
}

async function walkOthers(ofPut: Walk): Promise<void> {
  const get = encodeGroup([getCommand('key')])
  const read = async () => await new Promise((resolve) => taker.read(get, 'linearizable', resolve))
  report('a quorum read', await walkOf(read))
  const idle = await during(() => pause(IDLE_MS))
  const address = `127.0.0.1:${port + REPLICAS}`
  const { Replica, KeyValueStore } = ours
  replicas.push(await Replica.open({ join: address, data: join(folder, 'learner'), machine: new KeyValueStore() }))
  const ofChange = await during(() => taker.change({ kind: 'add', address }, false))
  report('adding a member, beyond that', beyond(ofChange, [ofPut, idle]))
}

/** Until {@link end}, the replicas' clocks stand still, and their timers wait. */
function begin(next: Walk): void {
  beganMs = performance.now()
  stands = true
  walk = next
}

function end(): void {
  walk = null
  stands = false
  stoodMs += performance.now() - beganMs
  for (const action of waiting.splice(0)) setImmediate(action)
}

/** Returns what all walks of the request have in common, up to the response. */
async function walkOf(request: () => Promise<unknown>): Promise<Walk> {
  let common: Walk | null = null
  for (let times = 0; times < TIMES; ) {
    await pause(PAUSE_MS * Math.random())
    const own: Walk = { functions: new Map(), calls: new Map() }
    begin(own)
    // After a second without CPU time, a replica fails its pending requests.
    const isDone = await request().then(
      () => true,
      () => false,
    )
    end()
    if (!isDone) continue
    times++
    common =
      common === null ? own : { functions: both(common.functions, own.functions), calls: both(common.calls, own.calls) }
  }
  return common as Walk
}

/** Records everything that the replica runs during `work`. */
async function during(work: () => Promise<unknown>): Promise<Walk> {
  const own: Walk = { functions: new Map(), calls: new Map() }
  walk = own
  await work()
  walk = null
  return own
}

/** Returns the part of the walk in files that no other walk enters. */
function beyond(own: Walk, others: readonly Walk[]): Walk {
  const known = new Set(others.flatMap(({ functions }) => [...functions.keys()].map(fileOf)))
  const only = (passed: Walk['functions']) => new Map([...passed].filter(([name]) => !known.has(fileOf(name))))
  return { functions: only(own.functions), calls: only(own.calls) }
}

function count(passed: Map<string, number>, name: string): void {
  passed.set(name, (passed.get(name) ?? 0) + 1)
}

function both(one: ReadonlyMap<string, number>, other: ReadonlyMap<string, number>): Map<string, number> {
  const common = new Map<string, number>()
  for (const [name, times] of one) if (other.has(name)) common.set(name, Math.min(times, other.get(name) as number))
  return common
}

function report(what: string, { functions, calls }: Walk): void {
  const files = new Set([...functions.keys()].map(fileOf))
  let entered = 0
  for (const times of functions.values()) entered += times
  const between = isShort ? '' : `, ${calls.size} calls from file to file`
  console.log(`${what}: ${entered} entries, ${functions.size} functions in ${files.size} files${between}`)
  if (process.env.WALK_FILES === undefined) return
  for (const [name, times] of [...functions].sort(([, one], [, other]) => other - one)) console.log(times, name)
  console.log([...calls.keys()].sort().join('\n'))
}

function fileOf(name: string): string {
  return name.slice(0, name.indexOf(' '))
}

/** Which function of `src` called the one that logs its entry; null if something else did. */
function callerOf(): string | null {
  const { prepareStackTrace } = Error
  Error.prepareStackTrace = (_, frames) => frames
  // Skip this function, `logEntry`, and the instrumented function itself.
  const [, , , ...frames] = new Error().stack as unknown as NodeJS.CallSite[]
  Error.prepareStackTrace = prepareStackTrace
  // A built-in function, such as `map`, has no file.
  const caller = frames.find((frame) => frame.getFileName())
  const url = caller?.getFileName() ?? ''
  if (!url.startsWith(pathToFileURL(logged).href)) return null
  return `${relative(logged, fileURLToPath(url))} ${caller?.getFunctionName() ?? `line ${caller?.getLineNumber()}`}`
}

/** Copies the JavaScript files of a directory, and inserts a call at the entry of every function. */
function copyLogged(from: string): void {
  for (const name of readdirSync(from)) {
    const path = join(from, name)
    if (statSync(path).isDirectory()) copyLogged(path)
    else if (name.endsWith('.js')) copyFile(path)
  }
}

function copyFile(path: string): void {
  const file = relative(dist, path)
  const text = readFileSync(path, 'utf8')
  const source = ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true)
  const insertions: [at: number, text: string][] = []
  const visit = (node: ts.Node): void => {
    if (ts.isFunctionLike(node) && 'body' in node && node.body !== undefined) {
      const body = node.body as ts.Node
      const line = source.getLineAndCharacterOfPosition(node.getStart()).line + 1
      const id = names.push(`${file} ${node.name?.getText() ?? `line ${line}`}`) - 1
      if (ts.isBlock(body)) insertions.push([body.getStart() + 1, `logEntry(${id});`])
      else insertions.push([body.getStart(), `(logEntry(${id}), `], [body.getEnd(), ')'])
    }
    ts.forEachChild(node, visit)
  }
  visit(source)
  let copy = ''
  let at = 0
  for (const [place, inserted] of insertions.sort(([one], [other]) => one - other)) {
    copy += text.slice(at, place) + inserted
    at = place
  }
  const target = join(logged, file)
  mkdirSync(dirname(target), { recursive: true })
  writeFileSync(target, copy + text.slice(at))
}
