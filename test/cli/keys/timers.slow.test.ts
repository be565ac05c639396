import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { jsonMachine, type Tx } from '../../../src/index.ts'
import { runCli } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { until } from '../../support/until.ts'

const test = suite('epaxos timers, and /timers')

test('an operator finds failed timers with their errors and stacks, and retries or deletes them', async () => {
  let isFixed = false
  const keys = (name: string) => [name]
  const machine = jsonMachine({
    set: { keys, update: (tx: Tx, name: string, atMs: number) => tx.schedule(name, atMs, 'report', name) },
    report: {
      keys,
      update(tx: Tx, name: string) {
        if (!isFixed) throw new TypeError('planted\n\x1b[31m')
        tx.put(name, 'done')
      },
    },
  })
  const log: string[] = []
  const logger = { info() {}, error() {}, warn: (fields: object) => void log.push(JSON.stringify(fields)) }
  const replicas = await Replicas.open({ machine: machine.create, logger })
  try {
    const run = (...args: string[]) => runCli([...args, '--url', replicas.url(0)])
    const ask = (path: string, method = 'GET') => fetch(replicas.url(1) + path, { method })
    const statusOf = async (path: string, method: string) => (await ask(path, method)).status
    const times = { 'a b&é/1': 1, 'a b&é/2': 2e14, 'a b&é/retry': 1, 'job/1': 1, 'job/10': 1e12, later: 4e12 }
    for (const args of Object.entries(times)) await fetch(`${replicas.url(2)}/call/set`, post(args))
    const failed = (count: number) => () =>
      [0, 1, 2].every((id) => replicas.replica(id).metrics().failedTimers === count)
    await until(failed(4), 'the timers to fail')
    assert.match((await run('status')).stdout, 'warning: 4 timer(s) failed, and wait to be retried: run `epaxos timers')
    assert.is(log.filter((line) => /"timer":"job\/1",.*"stack":"TypeError: planted.*at \S*update/.test(line)).length, 1)
    const error = '"failed: TypeError: planted\\n\\u001b[31m"'
    assert.equal((await run('timers')).stdout.split('\n').slice(1), [
      'a b&é/2\t8307-10-01T19:33:20.000Z\treport("a b&é/2")\tpending',
      `a b&é/retry\tat once\treport("a b&é/retry")\t${error}`,
      `job/1\tat once\treport("job/1")\t${error}`,
      `job/10\t2001-09-09T01:46:40.000Z\treport("job/10")\t${error}`,
      'later\t2096-10-02T07:06:40.000Z\treport("later")\tpending',
      '',
    ])

    const prefix = encodeURIComponent('a b&é/')
    const pages: object[][] = []
    for (let query: string | null = `?prefix=${prefix}&failed=true&limit=1`; query !== null;) {
      const page: { timers: object[]; next: string | null } = await (await ask(`/timers${query}`)).json()
      pages.push(page.timers)
      query = page.next
    }
    assert.equal(
      pages.map(({ length }) => length),
      [1, 0, 1],
    )
    const lines = pages.flat().map((timer) => `${JSON.stringify(timer)}\n`)
    assert.is((await run('timers', 'a b', '--failed', '--json')).stdout, lines.join(''))

    isFixed = true
    const requests = [
      [`/timers/${prefix}1/retry`, 'POST', 204],
      [`/timers/${prefix}2/retry`, 'POST', 404],
      [`/timers/${prefix}retry`, 'DELETE', 204],
      [`/timers/${prefix}retry`, 'DELETE', 404],
      ['/timers/later', 'POST', 404],
      ['/timers/later', 'GET', 405],
      ['/timers/retry', 'POST', 400],
      ['/timers/%ff', 'DELETE', 400],
      ['/timers?failed=yes', 'GET', 400],
    ] as const
    for (const [path, method, status] of requests) assert.is(await statusOf(path, method), status, `${method} ${path}`)
    const conditional = { method: 'DELETE', headers: { 'If-Match': '"1"' } }
    assert.is((await fetch(`${replicas.url(1)}/timers/later`, conditional)).status, 400)
    const codeOf = async (...args: string[]) => (await run('timers', ...args)).code
    assert.is(await codeOf('job/', '--delete', 'job/1'), 2)
    assert.equal([await codeOf('--delete', 'job/1'), await codeOf('--delete', 'job/1')], [0, 1])
    assert.equal([await codeOf('job/', '--retry'), await codeOf('--retry')], [0, 1])
    await until(() => failed(0)() && replicas.replica(1).metrics().pendingTimers === 2, 'the retries')
    assert.equal((await (await ask('/keys')).json()).keys, [{ key: 'a b&é/1' }, { key: 'job/10' }])
  } finally {
    await replicas.close()
  }
})

test('a timer of format 18 that is later than the last valid date is listed with its number', async () => {
  const keys = () => ['far']
  const { create } = jsonMachine({
    set: { keys, update: (tx: Tx) => tx.schedule('far', Number.MAX_SAFE_INTEGER, 'set') },
  })
  const machine = () => {
    const store = create()
    const useVersion = store.versioning.useVersion.bind(store.versioning)
    store.versioning.useVersion = (version) => useVersion({ ...version, format: 18 })
    return store
  }
  const replicas = await Replicas.open({ count: 1, machine })
  try {
    await fetch(`${replicas.url(0)}/call/set`, post([]))
    assert.is((await runCli(['timers', '--url', replicas.url(0)])).stdout, 'far\t9007199254740991\tset()\tpending\n')
  } finally {
    await replicas.close()
  }
})

function post(args: readonly unknown[]): RequestInit {
  return { method: 'POST', body: JSON.stringify(args) }
}

test.run()
