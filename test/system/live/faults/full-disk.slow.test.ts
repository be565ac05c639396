import { closeSync, mkdirSync, openSync, rmSync, writeFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../../../src/client/index.ts'
import type { Status } from '../../../../src/consensus/node/base/requests.ts'
import { Client } from '../../../server/redis/compatibility/conversation.ts'
import { runCli } from '../../../support/cli.ts'
import { requiring } from '../../../support/requirements.ts'
import { throws } from '../../../support/throws.ts'
import { LiveCluster, until } from '../cluster.ts'

const test = suite('live cluster, a full disk')

/** The replica with the small disk, where only one has one. */
const FULL = 2
const MEBIBYTE = 1 << 20
const DISK_BYTES = 64 * MEBIBYTE
const NEARLY_FULL_BYTES = DISK_BYTES / 4
const FULL_BYTES = DISK_BYTES / 8
const INODES = 100

/** The size of a value: small enough that the replica checks its free space in time. */
const CHUNK_BYTES = 256 << 10

/** Runs the command with a file system of this size mounted at the directory; only the command sees it. */
function onSmallDisk(folder: string): [string, ...string[]] {
  const mount = `mkdir -p "$0" && mount -t tmpfs -o size=${DISK_BYTES},nr_inodes=${INODES} none "$0" && exec "$@"`
  return ['unshare', '--user', '--map-root-user', '--mount', 'sh', '-c', mount, folder]
}

/** A replica that has stopped participating hangs up once, which may cross a request. */
function fetchAgain(url: string, init?: RequestInit): Promise<Response> {
  return fetch(url, init).catch(() => pause(100).then(() => fetch(url, init)))
}

async function put(url: string, value = 'v'): Promise<{ status: number; code: string }> {
  const response = await fetchAgain(`${url}/kv/k`, { method: 'PUT', body: value })
  const text = await response.text()
  return { status: response.status, code: text === '' ? '' : JSON.parse(text).error.code }
}

/** Where the test sees the disk of a replica. */
function ballastOf(cluster: LiveCluster, id: number): string {
  return join('/proc', `${cluster.pid(id)}`, 'root', cluster.folder, `${id}`, 'ballast')
}

interface Test {
  readonly title: string
  readonly full: readonly number[]
  readonly body: (cluster: LiveCluster) => Promise<void>
}

async function oneFills(cluster: LiveCluster): Promise<void> {
  const [url, other] = [cluster.url(FULL), cluster.url(0)]
  assert.is((await put(url)).status, 204)
  const ballast = ballastOf(cluster, FULL)
  writeFileSync(ballast, Buffer.alloc(DISK_BYTES - NEARLY_FULL_BYTES))
  await until('writes are refused', async () => (await put(url)).status !== 204)
  assert.equal(await put(url), { status: 503, code: 'disk_full' })
  for (const read of ['', '?consistency=stale']) assert.is((await fetch(`${url}/kv/k${read}`)).status, 200)
  for (let n = 0; n < 20; n++) assert.is((await put(other)).status, 204)
  assert.is((await fetch(`${other}/kv/k`)).status, 200)
  assert.ok(await cluster.isReady(FULL))
  await writersGoElsewhere(cluster)
  // The others' writes must not fill the remaining space, so this replica stops participating.
  const max = (4 * (NEARLY_FULL_BYTES - FULL_BYTES)) / CHUNK_BYTES
  for (let n = 0; n < max && (await cluster.isReady(FULL)); n++) {
    assert.is((await put(other, 'x'.repeat(CHUNK_BYTES))).status, 204)
  }
  assert.equal(await put(url), { status: 503, code: 'not_ready' })
  await until('top says why', async () => {
    const { stdout } = await runCli(['top', '--once', '--url', other])
    return stdout.includes(`Replica ${FULL} is not ready: the disk is full`)
  })
  assert.is((await put(other)).status, 204)
  assert.is((await fetchAgain(`${url}/livez`)).status, 200)
  rmSync(ballast)
  await until('writes are accepted again', async () => (await put(url)).status === 204)
  await cluster.converged()
}

function readyForWrites(cluster: LiveCluster): Promise<number[]> {
  return Promise.all(cluster.ids.map(async (id) => (await fetch(`${cluster.url(id)}/readyz?for=writes`)).status))
}

/** One replica refuses writes, and the others take them. */
async function writersGoElsewhere(cluster: LiveCluster): Promise<void> {
  const client = new Client(cluster.redisPort(FULL))
  const find = 'sentinel get-master-addr-by-name any'
  for (const id of cluster.ids) {
    const asked = new Client(cluster.redisPort(id))
    await asked.untilReply(find, new RegExp(` ${cluster.redisPort(id === FULL ? 0 : id)}$`))
    asked.close()
  }
  assert.equal(await readyForWrites(cluster), [200, 200, 503])
  assert.match(await client.ask('set r 1'), /^-MISCONF/)
  assert.match(await client.ask('get k'), /^\$/)
  await until('it disconnects the client', async () => client.isClosed)
  const db = await connect(cluster.urls(FULL))
  for (let n = 0; n < 20; n++) await db.put('k', 'v')
  await db.close()
}

async function allFill(cluster: LiveCluster): Promise<void> {
  const acknowledged = new Map<string, string>()
  const write = async (id: number, key: string) => {
    const response = await fetch(`${cluster.url(id)}/kv/${key}`, { method: 'PUT', body: key })
    if (response.status === 204) acknowledged.set(key, key)
    return response.status
  }
  for (let n = 0; n < 20; n++) assert.is(await write(n % 3, `before-${n}`), 204)
  const ballasts = cluster.ids.map((id) => ballastOf(cluster, id))
  // Leave enough space for the replicas to keep participating.
  const bytes = DISK_BYTES - (NEARLY_FULL_BYTES + FULL_BYTES) / 2
  for (const ballast of ballasts) writeFileSync(ballast, Buffer.alloc(bytes))
  for (const id of cluster.ids) {
    await until(`${id} refuses writes`, async () => (await write(id, `meanwhile-${id}`)) !== 204)
    assert.equal(await put(cluster.url(id)), { status: 503, code: 'disk_full' })
    const { warnings } = (await (await fetch(`${cluster.url(id)}/status`)).json()) as Status
    assert.equal(warnings, ['the disk is nearly full: writes are refused'])
    for (const read of ['', '?consistency=stale']) {
      assert.is((await fetch(`${cluster.url(id)}/kv/before-1${read}`)).status, 200)
    }
  }
  // No other replica accepts writes either.
  await until('all count as ready', async () => (await readyForWrites(cluster)).every((status) => status === 200))
  for (const ballast of ballasts) rmSync(ballast)
  for (const id of cluster.ids) {
    await until(`${id} accepts writes`, async () => (await write(id, `after-${id}`)) === 204)
    for (const [key, value] of acknowledged) {
      assert.is(await (await fetch(`${cluster.url(id)}/kv/${key}`)).text(), value)
    }
  }
  await cluster.converged()
}

async function filesTakeAllInodes(cluster: LiveCluster): Promise<void> {
  const [url, other] = [cluster.url(FULL), cluster.url(0)]
  const pid = cluster.pid(FULL)
  const ballast = ballastOf(cluster, FULL)
  mkdirSync(ballast)
  const take = () => {
    for (let n = 0; n < INODES; n++) writeFileSync(join(ballast, `${n}`), '')
  }
  throws(take, /ENOSPC/)
  for (let n = 0; n < DISK_BYTES / 4 / CHUNK_BYTES && (await cluster.isReady(FULL)); n++) {
    assert.is((await put(other, 'x'.repeat(CHUNK_BYTES))).status, 204)
  }
  await until('it stops participating', async () => (await reason(url)) === 'the disk is full')
  assert.is((await put(other)).status, 204)
  rmSync(ballast, { recursive: true })
  await until('writes are accepted again', async () => (await put(url)).status === 204)
  assert.is(cluster.pid(FULL), pid)
  await cluster.converged()
}

/** A backlog of an eighth of the small disk causes a rollover. No other reason may keep replica 0 from writing. */
async function putAcrossRollover(cluster: LiveCluster, value: string): Promise<void> {
  const { status, code } = await put(cluster.url(0), value)
  if (status === 204) return
  assert.is(code, 'not_ready')
  await until('the next epoch serves', async () => (await put(cluster.url(0), value)).status === 204)
  assert.ok((await cluster.status(0)).epoch > 0)
}

async function isFilledAtOnce(cluster: LiveCluster): Promise<void> {
  const url = cluster.url(FULL)
  const pid = cluster.pid(FULL)
  const ballast = ballastOf(cluster, FULL)
  const file = openSync(ballast, 'w')
  const take = () => {
    for (;;) writeSync(file, Buffer.alloc(4096))
  }
  await cluster.converged()
  await pause(500)
  // Fill the disk faster than the replica checks it. Its journal has some preallocated space.
  for (let n = 0; n < 40; n++) {
    throws(take, /ENOSPC/)
    await putAcrossRollover(cluster, 'x'.repeat(CHUNK_BYTES))
  }
  closeSync(file)
  await until('it stops participating', async () => (await reason(url)) === 'the disk is full')
  rmSync(ballast)
  await until('writes are accepted again', async () => (await put(url)).status === 204)
  assert.is(cluster.pid(FULL), pid)
  await cluster.converged()
}

async function reason(url: string): Promise<string> {
  const { error } = (await (await fetchAgain(`${url}/readyz`)).json()) as { error?: { message: string } }
  return error?.message ?? ''
}

const TESTS: readonly Test[] = [
  {
    title:
      'a replica whose disk is nearly full refuses writes, then stops voting, and resumes with space (scenario 28)',
    full: [FULL],
    body: oneFills,
  },
  {
    title: 'if the disks of all are nearly full, writes are refused and reads continue; nothing is lost (scenario 28)',
    full: [0, 1, 2],
    body: allFill,
  },
  {
    title: 'a replica that cannot create files despite free space stops participating, and resumes when it can',
    full: [FULL],
    body: filesTakeAllInodes,
  },
  {
    title: 'a replica whose disk is filled at once stops participating, and resumes with space',
    full: [FULL],
    body: isFilledAtOnce,
  },
]

const withMounts = requiring(test, 'mount namespaces', '/proc')

for (const { title, full, body } of TESTS) {
  withMounts(title, () =>
    LiveCluster.use(
      { before: (folder, id) => (full.includes(id) ? onSmallDisk(join(folder, `${id}`)) : []) },
      async (cluster) => body(cluster),
    ),
  )
}

test.run()
