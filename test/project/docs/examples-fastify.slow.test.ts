import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { reservePortRange } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suite('the Fastify example')
const withFastify = requiring(test, 'packages of examples/fastify')

const ROOT = join(import.meta.dirname, '../../..')
const EXAMPLE = join(ROOT, 'examples/fastify')

/** Older versions of Node need a loader for TypeScript. */
const LOADER = (process.features as { typescript?: unknown }).typescript
  ? []
  : ['--import', join(ROOT, 'scripts/typescript.mjs')]

const node = (...args: string[]) =>
  promisify(execFile)(process.execPath, args, { cwd: EXAMPLE }).catch(({ stdout, stderr }) => {
    throw new Error(`${stdout}${stderr}`)
  })

withFastify('it compiles in strict TypeScript without a cast, and passes its own tests', async () => {
  for (const file of readdirSync(EXAMPLE).filter((name) => name.endsWith('.ts'))) {
    const code = readFileSync(join(EXAMPLE, file), 'utf8').replace(/^import .*|\/\/ [^@].*|\/\*\*.*|'.*?'/gm, '')
    assert.not.match(code, /\bas [\w{[(]|: any\b|@ts-|\w!\W/, file)
  }
  await node(join(ROOT, 'node_modules/typescript/bin/tsc'), '-p', '.')
  assert.match((await node(...LOADER, '--test-reporter=tap', 'commands.test.ts')).stdout, /^# pass 2$/m)
})

/** The three processes of the example, and the webhook to which they deliver. */
class Shop {
  /** The orders whose messages the webhook has accepted. */
  readonly delivered = new Set<string>()
  /** While true, the webhook neither accepts nor responds. */
  isStalled = false
  /** The instance whose message the webhook has stalled. */
  stalledSender: number | null = null
  readonly #data = mkdtempSync(join(tmpdir(), 'epaxos-fastify-'))
  readonly #processes: ChildProcess[] = []
  readonly #firstPort: number
  readonly #webhook = createServer((request, response) => {
    request.resume()
    if (this.isStalled) this.stalledSender = Number(request.url?.slice(1))
    else {
      this.delivered.add(String(request.headers['idempotency-key']))
      response.end()
    }
  })

  constructor(firstPort: number) {
    this.#firstPort = firstPort
  }

  async open(): Promise<void> {
    await once(this.#webhook.listen(0, '127.0.0.1'), 'listening')
    await Promise.all([0, 1, 2].map((id) => this.start(id)))
  }

  /** Resolves when the instance serves the shop. */
  async start(id: number): Promise<void> {
    const webhook = `http://127.0.0.1:${(this.#webhook.address() as AddressInfo).port}/${id}`
    const flags = ['--id', id, '--first-port', this.#firstPort, '--data', this.#data, '--webhook', webhook].map(String)
    const child = spawn(process.execPath, [...LOADER, 'main.ts', ...flags], { cwd: EXAMPLE })
    this.#processes[id] = child
    let output = ''
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text))
    await until(() => output.includes(`instance ${id} serves`) || child.exitCode !== null, `instance ${id}`)
    assert.is(child.exitCode, null, output)
  }

  /** Resolves with the exit code. */
  async stop(id: number, signal: NodeJS.Signals): Promise<number | null> {
    const child = this.#processes[id] as ChildProcess
    if (child.kill(signal)) await once(child, 'exit')
    return child.exitCode
  }

  loseDisk(id: number): void {
    rmSync(join(this.#data, String(id)), { recursive: true })
  }

  /** Sends a request to a port, counted from the first: 0 to 2 for the shop, 3 to 5 for operators. */
  async ask(port: number, method: string, path: string, body?: object) {
    const json = body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }
    const response = await fetch(`http://127.0.0.1:${this.#firstPort + port}${path}`, { method, ...json })
    return { status: response.status, text: await response.text() }
  }

  async close(): Promise<void> {
    await Promise.all(this.#processes.map((_, id) => this.stop(id, 'SIGKILL')))
    this.#webhook.close().closeAllConnections()
    rmSync(this.#data, { recursive: true, force: true })
  }
}

const STOCK = 1_000_000

withFastify('no call fails at the others when the leader is killed and replaced, and no message is lost', async () => {
  const shop = new Shop(await reservePortRange(9))
  const placed: string[] = []
  const failures: unknown[] = []
  let isOrdering = true
  const order = async (instance: number) => {
    for (let number = 0; isOrdering; number++) {
      const id = `${instance}-${number}`
      const response = await shop.ask(instance, 'PUT', `/orders/${id}`, { item: 'tea', count: 1 }).catch(String)
      if (typeof response === 'object' && response.status === 200) placed.push(id)
      else failures.push(response)
      await new Promise((resolve) => setTimeout(resolve, 100))
    }
  }
  const moreOrders = (count = placed.length + 10) =>
    until(() => placed.length >= count || failures.length > 0, 'orders')
  try {
    await shop.open()
    await shop.ask(0, 'POST', '/stock/tea', { count: STOCK })
    await shop.ask(0, 'PUT', '/orders/first', { item: 'tea', count: 1 })
    const termOf = async (instance: number, id: string) =>
      JSON.parse((await shop.ask(instance, 'GET', `/orders/${id}`)).text).deliveredInTerm
    await until(async () => (await termOf(1, 'first')) > 0, 'a delivery')
    const term = await termOf(1, 'first')

    shop.isStalled = true
    await shop.ask(0, 'PUT', '/orders/stalled', { item: 'tea', count: 1 })
    placed.push('stalled')
    await until(() => shop.stalledSender !== null, 'a delivery in flight')
    const leader = shop.stalledSender as number
    const [second, third] = [(leader + 1) % 3, (leader + 2) % 3]
    const ordering = Promise.all([order(second), order(third)])
    await moreOrders(placed.length + 2)
    await shop.stop(leader, 'SIGKILL')
    shop.isStalled = false
    await moreOrders()

    shop.loseDisk(leader)
    const replaced = async () => (await shop.ask(3 + second, 'POST', '/members', { replace: leader })).status === 200
    await Promise.all([shop.start(leader), until(replaced, 'the replacement')])
    await moreOrders()
    isOrdering = false
    await ordering
    assert.equal(failures, [])

    await until(() => placed.every((id) => shop.delivered.has(id)), 'all messages')
    for (const id of placed) {
      await until(async () => (await termOf(leader, id)) > term, `order ${id}, delivered by a later leader`)
    }
    assert.is((await shop.ask(leader, 'POST', '/stock/tea', { count: 1 })).text, `{"stock":${STOCK - placed.length}}`)
    const tooMany = await shop.ask(0, 'PUT', '/orders/large', { item: 'tea', count: STOCK })
    assert.equal([tooMany.status, JSON.parse(tooMany.text).code], [409, 'out_of_stock'])
    assert.is((await shop.ask(0, 'PUT', '/orders/bad', { item: 'tea' })).status, 400)
    assert.is((await shop.ask(0, 'GET', '/orders/large')).status, 404)
    assert.is(await shop.stop(second, 'SIGTERM'), 0)
  } finally {
    isOrdering = false
    await shop.close()
  }
})

test.run()
