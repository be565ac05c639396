import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { until } from '../../support/until.ts'

const test = suite('the SQLite example')

const ROOT = join(import.meta.dirname, '../../..')
const EXAMPLE = join(ROOT, 'examples/sqlite')

const run = promisify(execFile)

test('compiles as strict TypeScript', async () => {
  await run(join(ROOT, 'node_modules/.bin/tsc'), ['-p', EXAMPLE]).catch(({ stdout, message }) =>
    assert.unreachable(stdout || message),
  )
})

test('passes its own tests', async () => {
  const { stdout } = await run(process.execPath, ['--test-reporter=tap', join(EXAMPLE, 'machine.test.ts')])
  assert.match(stdout, '# pass 2')
})

/** Three initial members, and a fourth replica that joins. */
class Bank {
  readonly peers: readonly string[]
  readonly #ports: readonly number[]
  readonly #folder: string
  readonly #children = new Map<number, ChildProcess>()

  constructor(folder: string, ports: readonly number[]) {
    this.#folder = folder
    this.#ports = ports
    this.peers = ports.slice(4).map((port) => `127.0.0.1:${port}`)
  }

  /** Resolves when the replica is ready. */
  async start(id: number): Promise<void> {
    const place = id < 3 ? ['--id', id, '--peers', this.peers.slice(0, 3)] : ['--join', this.peers[id]]
    const flags = [...place, '--data', join(this.#folder, `${id}`), '--port', this.#ports[id]].map(String)
    const child = spawn(process.execPath, ['--no-warnings', join(EXAMPLE, 'server.ts'), ...flags], {
      stdio: ['ignore', 'pipe', 2],
    })
    this.#children.set(id, child)
    const [output] = await Promise.race([once(child.stdout as NodeJS.ReadableStream, 'data'), once(child, 'exit')])
    assert.is(`${output}`, `replica ${id} is ready\n`)
  }

  async kill(id: number): Promise<void> {
    const child = this.#children.get(id)
    if (child?.kill('SIGKILL')) await once(child, 'exit')
  }

  async post(id: number, name: string, parameters: object = {}): Promise<unknown> {
    const body = JSON.stringify(parameters)
    const response = await fetch(`http://127.0.0.1:${this.#ports[id]}/${name}`, { method: 'POST', body })
    if (!response.ok) throw new Error(`${name} at replica ${id}: ${response.status} ${await response.text()}`)
    return await response.json()
  }
}

test('survives kill -9 and the replacement of a member, without a failed call at the others', () =>
  withFolder(async (folder) => {
    const bank = new Bank(folder, await freePorts(8))
    const failures: string[] = []
    let deposits = 0
    let isLoading = true
    async function load(id: number): Promise<void> {
      while (isLoading) {
        const result = await bank.post(id, 'deposit', { name: `account ${deposits % 7}`, amount: 1 })
        assert.match(JSON.stringify(result), /^{"rows":\[{"balance":\d+}]}$/)
        deposits++
        await bank.post(id, 'total')
      }
    }
    async function progress(): Promise<void> {
      const target = deposits + 30
      await until(() => deposits >= target || failures.length > 0, 'deposits')
      assert.equal(failures, [])
    }
    async function assertTotal(id: number): Promise<void> {
      assert.equal(await bank.post(id, 'total'), { rows: [{ accounts: 7, balance: deposits }] }, `replica ${id}`)
    }
    try {
      await Promise.all([0, 1, 2].map((id) => bank.start(id)))
      const loads = [0, 0, 1, 1].map((id) => load(id).catch(({ message }) => void failures.push(message)))
      await progress()
      await bank.kill(2)
      await progress()
      await bank.start(2)
      const { rows } = (await bank.post(2, 'total')) as { rows: [{ balance: number }] }
      assert.ok(rows[0].balance >= 60 && rows[0].balance <= deposits + loads.length, `${rows[0].balance}`)
      await bank.kill(2)
      const joining = bank.start(3)
      await until(() => bank.post(3, 'unknown').then(Boolean, ({ message }) => message !== 'fetch failed'), 'replica 3')
      await Promise.all([joining, bank.post(0, 'replace', { id: 2, address: bank.peers[3] })])
      await progress()
      isLoading = false
      await Promise.all(loads)
      assert.equal(failures, [])
      for (const id of [0, 1, 3]) await assertTotal(id)
      await bank.post(0, 'upgrade')
      await Promise.all([0, 1, 3].map((id) => bank.kill(id)))
      await Promise.all([0, 1, 3].map((id) => bank.start(id)))
      for (const id of [0, 1, 3]) await assertTotal(id)
    } finally {
      isLoading = false
      await Promise.all([0, 1, 2, 3].map((id) => bank.kill(id)))
    }
  }))

test.run()
