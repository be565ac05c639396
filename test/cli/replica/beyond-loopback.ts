/** Runs the scenario that its argument names, in its own namespaces (see no-tls.slow.test.ts). */
import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { Replica } from '../../../src/embedded/replica.ts'
import { serveClients } from '../../../src/server/http/server.ts'
import { serveRedis } from '../../../src/server/redis/index.ts'
import { Cli, runCli, withFolder } from '../../support/cli.ts'
import { rejects } from '../../support/throws.ts'
import { until } from '../../support/until.ts'
import { allReadyAt } from '../../system/live/cluster.ts'

const HOST = '10.0.0.1'
const secret = 'known to replicas only'
const env = { EPAXOS_SECRET: secret, EPAXOS_DRAIN_TIMEOUT_MS: '0' }
const REFUSAL = /beyond loopback \([\d.]+\) needs TLS.*--no-tls/

const urlOf = (id: number) => `http://${HOST}:700${id}`
const peerOf = (id: number) => `${HOST}:710${id}`
const ALONE = `--id 0 --peers ${peerOf(0)} --client ${HOST}:7000`

function start(data: string, flags: string): Cli {
  return new Cli(['replica', ...flags.split(' '), '--data', data], { env })
}

async function assertRefused(replica: Cli, why = REFUSAL): Promise<void> {
  await until(() => replica.ended, 'the refusal', 30_000)
  const { code, stderr } = await replica.exited()
  assert.match(stderr, why)
  assert.equal([code, replica.logs.at(-1)?.code], [2, 'configuration'])
}

async function epaxos(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli(args, { env: { ...env, EPAXOS_URL: urlOf(0) } })
  assert.is(code, 0, stderr)
  return stdout.trim()
}

const SCENARIOS: Record<string, (folder: string) => Promise<void>> = {
  async refused(folder) {
    const local = '--id 0 --peers 127.0.0.1:7100,127.0.0.1:7101'
    const lines = [
      ALONE,
      `${ALONE} --durability memory`,
      `--id 0 --peers ${peerOf(0)},${peerOf(1)} --client 127.0.0.1:7000`,
      `${local} --listen 0.0.0.0:7100 --client 127.0.0.1:7000`,
      `${local} --client 0.0.0.0:7000`,
      `${local} --client 127.0.0.1:7000 --redis ${HOST}:6400`,
    ]
    for (const [i, line] of lines.entries())
      for (const _ of ['first', 'second']) await assertRefused(start(join(folder, `${i}`), line))
    const data = join(folder, '0')
    await assertRefused(start(data, `${ALONE} --no-tls --tls-cert a --tls-key b --tls-ca c`), /mutually exclusive/)
    start(data, `${ALONE} --no-tls`)
    await allReadyAt([urlOf(0)])
  },

  async existing(folder) {
    const ids = [0, 1, 2]
    const line = (id: number) => `--id ${id} --peers ${ids.map(peerOf)} --client ${HOST}:700${id}`
    const member = (id: number, more = '') => start(join(folder, `${id}`), line(id) + more)
    const first = ids.map((id) => member(id, ' --no-tls'))
    await allReadyAt(ids.map(urlOf))
    await epaxos('put', 'key', 'value')
    await Promise.all(first.map((replica) => replica.kill()))
    const second = ids.map((id) => member(id))
    await allReadyAt(ids.map(urlOf))

    await second[2]?.kill()
    rmSync(join(folder, '2'), { recursive: true })
    const lost = member(2)
    await until(() => /its data directory is lost/.test(lost.stderr), 'the replica to wait')
    await epaxos('members', 'replace', '2')
    await allReadyAt(ids.map(urlOf))
    await lost.kill()
    member(2)
    await allReadyAt(ids.map(urlOf))

    start(join(folder, '3'), `--join ${peerOf(3)} --client ${HOST}:7003`)
    await epaxos('members', 'add', peerOf(3))
    await allReadyAt([urlOf(3)])
    assert.is(await epaxos('get', 'key', '--url', urlOf(3)), 'value')
  },

  async restored(folder) {
    const [file, offline, atStart] = [join(folder, 'backup'), join(folder, 'offline'), join(folder, 'at-start')]
    const old = start(join(folder, 'old'), `${ALONE} --no-tls`)
    await allReadyAt([urlOf(0)])
    await epaxos('put', 'key', 'value')
    await epaxos('backup', file)
    await old.kill()
    await epaxos('restore', file, '--data', offline, '--id', '0', '--replicas', '1')
    for (const [data, line] of [
      [offline, `${ALONE} --no-bootstrap`],
      [atStart, `${ALONE} --restore ${file}`],
    ] as const) {
      for (const _ of ['first', 'second']) await assertRefused(start(data, line))
      for (const more of [' --no-tls', '']) {
        const replica = start(data, line + more)
        await allReadyAt([urlOf(0)])
        assert.is(await epaxos('get', 'key'), 'value')
        await replica.kill()
      }
    }
  },

  async library(data) {
    const open = (host: string, more: { tls?: false } = {}) =>
      Replica.open({ id: 0, peers: [`${host}:7100`], data, secret, machine: new KeyValueStore(), ...more })
    await rejects(open(HOST), ['configuration', /tls: false/])
    for (const _ of ['first', 'second']) {
      await using replica = await open('127.0.0.1')
      await replica.ready()
      await rejects(serveClients(replica, { host: HOST, port: 0 }), ['configuration', REFUSAL])
      await rejects(serveRedis(replica, { host: HOST, port: 0 }), ['configuration', REFUSAL])
    }
    await rejects(open(HOST), ['configuration', REFUSAL])
    await using replica = await open(HOST, { tls: false })
    await using server = await serveClients(replica, { host: HOST, port: 0 })
    assert.is((await fetch(`http://${HOST}:${server.port}/status`)).status, 401)
  },
}

for (const line of ['link set lo up', `address add ${HOST}/24 dev lo`]) execFileSync('ip', line.split(' '))
await withFolder(SCENARIOS[process.argv[2] as string] as (folder: string) => Promise<void>)
