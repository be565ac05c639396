import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withPage } from '../../support/browser.ts'
import { withFolder } from '../../support/cli.ts'
import { reservePortRange } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { reduced } from '../../support/volumes.ts'

const test = suite('the examples of epaxos/core')

const EXAMPLES = join(import.meta.dirname, '../../../examples/core')
const MIB = 1 << 20
const IDS = [0, 1, 2]

/** Makes a process respond to each IPC message with its live memory. */
const MEMORY_PROBE = `data:text/javascript,process.on('message', () => {
  gc(); gc(); const { heapUsed, external } = process.memoryUsage(); process.send(heapUsed + external) })`

const running = new Set<ChildProcess>()
test.after.each(async () => void (await Promise.all([...running].map(kill))))

/** Resolves when the example has printed its address. */
async function start(example: string, ...args: (string | number)[]): Promise<ChildProcess> {
  const words = ['--expose-gc', '--import', MEMORY_PROBE, join(EXAMPLES, example), ...args.map(String)]
  // A startup snapshot does not load with other flags of V8.
  const env = { ...process.env, NODE_OPTIONS: '' }
  const child = spawn(process.execPath, words, { env, stdio: ['ignore', 'pipe', 'inherit', 'ipc'], detached: true })
  running.add(child.on('exit', () => running.delete(child)))
  assert.match(`${await Promise.race([once(child.stdout!, 'data'), once(child, 'exit')])}`, 'http://')
  return child
}

/** Kills its process group, because the server of esbuild can outlive its parent by seconds. Throws if it has ended. */
async function kill(child: ChildProcess): Promise<void> {
  process.kill(-child.pid!, 'SIGKILL')
  await once(child, 'exit')
}

async function startMembers(folder: string) {
  const port = await reservePortRange(6)
  const members: ChildProcess[] = []
  /** The flags of the next starts. */
  const flags = ['--bootstrap']
  const up = async (id: number) => {
    members[id] = await start('member.mjs', id, port, folder, ...flags)
  }
  /** Returns the body of a successful response, and otherwise null. */
  const call = (id: number, key: string, body?: string) =>
    fetch(`http://127.0.0.1:${port + id}/${key}`, body === undefined ? {} : { method: 'PUT', body })
      .then((response) => response.text().then((text) => (response.ok ? text : null)))
      .catch(() => null)
  await Promise.all(IDS.map(up))
  // A member that has acknowledged a write has stored its first record.
  for (const id of IDS) await until(async () => (await call(id, 'first', '')) !== null, 'a first write')
  flags.length = 0
  return { members, flags, up, call }
}

test('member.mjs loses no write through kill -9 of each member and of all, and the loss of each disk', () =>
  withFolder(async (folder) => {
    const { members, flags, up, call } = await startMembers(folder)
    const padded = (key: string) => key.padEnd(8000, '.')
    const acknowledged: string[] = []
    let sent = 0
    const write = (count: number) => {
      const goal = acknowledged.length + count
      const writeAt = async (id: number, key = `k${sent++}`) => {
        if ((await call(id, key, padded(key))) !== null) acknowledged.push(key)
        return acknowledged.length >= goal
      }
      return Promise.all(IDS.map((id) => until(() => writeAt(id), 'writes')))
    }
    for (const ids of [[0], [1], [2], IDS]) {
      const [before, writing] = [acknowledged.length, write(60)]
      await until(() => acknowledged.length > before + 10, 'writes before the kill')
      await Promise.all(ids.map((id) => kill(members[id]!)))
      if (ids.length === 1) await writing
      await Promise.all([...ids.map(up), writing])
    }
    flags.push('--rejoin')
    for (const id of IDS) {
      const writing = write(20)
      await kill(members[id]!)
      rmSync(join(folder, `${id}`), { recursive: true })
      await Promise.all([up(id), writing])
      while (!(await call(id, ''))?.includes('"isRejoining":false')) await write(10)
    }
    for (const key of acknowledged) for (const id of IDS) assert.ok((await call(id, key)) === padded(key), key)
    await Promise.all(members.map(kill))
  }))

test('the log and the memory of member.mjs stay bounded while a member is down, which then catches up', () =>
  withFolder(async (folder) => {
    const { members, up, call } = await startMembers(folder)
    const keys = ['a', 'b', 'c', 'd']
    const mib = reduced(300, 80)
    const padded = (round: number) => `${round}`.padEnd(MIB / 16, '.')
    await kill(members[2]!)
    for (let round = 1; round <= 4 * mib; round++)
      await Promise.all(keys.map((key, at) => until(async () => (await call(at % 2, key, padded(round))) === '', key)))
    for (const id of [0, 1]) {
      members[id]!.send('measure')
      const [memoryBytes] = await once(members[id]!, 'message')
      const { size } = statSync(join(folder, `${id}`, 'log.mdb'))
      console.log(
        `after ${mib} MiB, member ${id} has ${memoryBytes >> 20} MiB of memory and a log of ${size >> 20} MiB`,
      )
      assert.ok(memoryBytes < 50 * MIB && size < 50 * MIB)
    }
    await up(2)
    await kill(members[0]!)
    for (const key of keys) assert.ok((await call(2, key)) === padded(4 * mib), key)
    await Promise.all(members.slice(1).map(kill))
  }))

requiring(test, 'chromium')(
  'three Web Workers count, without one member, after a reload, and after the loss of a database',
  async () => {
    const port = await reservePortRange(1)
    await start('browser/serve.mjs', port)
    await withPage(async (page) => {
      const member = (id: number) => page.getByRole('group', { name: `member ${id}` })
      const shown = (counts: string) =>
        until(async () => (await page.locator('output').allTextContents()).join(' ') === counts, counts)
      await page.goto(`http://127.0.0.1:${port}/`)
      for (const id of IDS) await member(id).getByRole('button').click()
      await shown('3 3 3')
      await member(0).getByLabel('running').uncheck()
      // These exceed the backlog, so the member needs a snapshot.
      await member(1).getByRole('button').click({ clickCount: 40 })
      await shown('down 43 43')
      await member(0).getByLabel('running').check()
      await shown('43 43 43')
      await page.reload()
      await shown('43 43 43')
      await member(0).getByRole('button').click()
      await shown('44 44 44')
      await member(2).getByLabel('running').uncheck()
      await page.evaluate(`new Promise((done) => { indexedDB.deleteDatabase('member-2').onsuccess = () => done() })`)
      await page.reload()
      await shown('44 44 44')
    })
  },
)

test.run()
