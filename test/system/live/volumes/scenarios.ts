/** Three members on small volumes, which nothing but their own files fill. */
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import type { JournalKind } from '../../../../src/consensus/storage/journal.ts'
import { Client } from '../../../server/redis/compatibility/conversation.ts'
import { runCli } from '../../../support/cli.ts'
import { freePorts } from '../../../support/ports.ts'
import { TcpProxy } from '../../../support/tcp-proxy.ts'
import { LiveCluster, until } from '../cluster.ts'
import { type FileSystem, MIB, Volume } from './volume.ts'

export interface Setting {
  readonly fileSystem: FileSystem
  readonly volumeBytes: number
  /** The members whose volumes are 16 times as large. */
  readonly large?: readonly number[]
  readonly journal: JournalKind
  readonly flags?: readonly string[]
  /** Whether the peers reach member 2 through {@link SmallCluster.link}. */
  readonly hasProxy?: boolean
  readonly valueBytes: number
  readonly writers: number
}

/** Refusals that must end by themselves. */
const TRANSIENT = /^(busy|not_ready|disk_full|timeout|unknown|closed|disconnected)$/

const OUT_OF_SPACE = /disk space for a checkpoint|disk is nearly full/

export class SmallCluster {
  readonly live: LiveCluster
  readonly volumes: readonly Volume[]
  readonly setting: Setting
  link: TcpProxy | undefined
  /** The keys from 0 up to this number exist. */
  keys = 0
  minFreeBytes = Number.POSITIVE_INFINITY
  readonly refusals: Record<string, number> = {}

  constructor(live: LiveCluster, volumes: readonly Volume[], setting: Setting) {
    this.live = live
    this.volumes = volumes
    this.setting = setting
  }

  /** Puts a value that repeats `letter`, or with null deletes the key. Returns the error code, or an empty string. */
  async attempt(key: number, letter: string | null, id = key % 2): Promise<string> {
    const url = `${this.live.url(id)}/kv/${key}`
    const request = letter === null ? { method: 'DELETE' } : { method: 'PUT', body: this.#valueOf(letter) }
    const text = await fetch(url, request).then(
      (response) => response.text(),
      () => null,
    )
    this.minFreeBytes = Math.min(this.minFreeBytes, ...this.volumes.map(({ freeBytes }) => freeBytes))
    const code: string = text === null ? 'disconnected' : text && JSON.parse(text).error.code
    if (code !== '') this.refusals[code] = (this.refusals[code] ?? 0) + 1
    return code
  }

  /** Like {@link attempt}, but retries after a transient refusal. */
  async write(key: number, letter: string | null): Promise<string> {
    let code = ''
    await until(`key ${key} is written`, async () => {
      code = await this.attempt(key, letter)
      return !TRANSIENT.test(code)
    }).catch(({ message }) => assert.unreachable(`${message}: ${code}\n${this.live.process(0).stderr}`))
    return code
  }

  /** Adds keys until the memory limit refuses one. */
  async fill(): Promise<void> {
    let next = this.keys
    this.keys = Number.POSITIVE_INFINITY
    await this.#inParallel(async () => {
      let key = next++
      while ((await this.write(key, 'a')) === '') key = next++
      this.keys = Math.min(this.keys, key)
    })
    assert.ok(this.refusals.memory_full)
  }

  /** Writes every key from `from` on. */
  async writeAll(letter: string | null, from = 0): Promise<void> {
    let next = from
    await this.#inParallel(async () => {
      while (next < this.keys) assert.match(await this.write(next++, letter), letter === null ? /^(not_found)?$/ : /^$/)
    })
    if (letter === null) this.keys = from
  }

  async backup(name: string): Promise<void> {
    const { code, stderr } = await runCli(['backup', join(this.live.folder, name), '--url', this.live.url(0)])
    assert.is(code, 0, stderr)
  }

  /** Asserts that the members have equal states, in which a sample of the keys has the value of `letter`. */
  async assertHolds(letter: string): Promise<void> {
    await this.live.allReady()
    await this.live.converged()
    for (let key = 0; key < this.keys; key += Math.ceil(this.keys / 50)) {
      const value = await (await fetch(`${this.live.url(2)}/kv/${key}`)).text()
      assert.ok(value === this.#valueOf(letter), `key ${key} is ${value.slice(0, 200)}`)
    }
  }

  /** Sets the memory limit of all members, until they restart. */
  async setLimit(bytes: number): Promise<void> {
    for (const id of this.live.ids) {
      const client = new Client(this.live.redisPort(id))
      assert.is(await client.ask(`config set maxmemory ${Math.floor(bytes)}`), '+OK')
      client.close()
    }
    await this.untilLimit((limit) => limit === Math.floor(bytes))
  }

  async untilLimit(isExpected: (bytes: number) => boolean): Promise<void> {
    for (const id of this.live.ids) {
      await until('the memory limit', async () => isExpected((await this.live.status(id)).memory?.limitBytes ?? 0))
    }
  }

  async restartAll(): Promise<void> {
    for (const id of this.live.ids) await this.live.stop(id)
    for (const id of this.live.ids) this.live.start(id)
    await this.live.allReady()
  }

  #valueOf(letter: string): string {
    return letter.repeat(this.setting.valueBytes)
  }

  async #inParallel(writer: () => Promise<void>): Promise<void> {
    await Promise.all(Array.from({ length: this.setting.writers }, writer))
  }
}

export async function onVolumes(setting: Setting, scenario: (cluster: SmallCluster) => Promise<void>): Promise<void> {
  const { fileSystem, volumeBytes, large = [], journal, flags = [] } = setting
  const volumes: Volume[] = []
  const prepare = async (folder: string) => {
    for (const id of [0, 1, 2]) {
      const bytes = large.includes(id) ? 16 * volumeBytes : volumeBytes
      volumes.push(await Volume.mount(fileSystem, join(folder, `${id}`), bytes))
    }
  }
  // The proxy takes the address of the member, because a rollover requires all members to agree on that.
  const [listenPort = 0] = await freePorts(1)
  let link: TcpProxy | undefined
  const via = async (from: number, to: number, port: number) => {
    if (setting.hasProxy && from === 0 && to === 2) link = await TcpProxy.open(listenPort, port)
    return port
  }
  const before = (_: string, id: number) => {
    const listen = setting.hasProxy && id === 2 ? ['env', `EPAXOS_LISTEN=127.0.0.1:${listenPort}`] : []
    return [...(volumes[id] as Volume).prefix, ...listen]
  }
  try {
    await LiveCluster.use({ prepare, before, via, flags: ['--journal', journal, ...flags] }, async (live) => {
      const cluster = new SmallCluster(live, volumes, setting)
      cluster.link = link
      await cluster.untilLimit((bytes) => bytes <= volumeBytes / 8)
      await scenario(cluster)
      assert.equal(live.crashes, [])
      if (cluster.keys === 0) return
      console.log(`least free space: ${Math.round(cluster.minFreeBytes / MIB)} MiB; refusals:`, cluster.refusals)
    })
  } finally {
    for (const volume of volumes) volume.unmount()
    await link?.close()
  }
}

/** A full cluster is overwritten twice, also while a member is down. Backups, the catch-up and deletions work. */
export async function staysOperable(cluster: SmallCluster): Promise<void> {
  const { live, setting } = cluster
  await cluster.fill()
  const { usedBytes = 0 } = (await live.status(0)).memory ?? {}
  assert.ok(usedBytes >= setting.volumeBytes / 10, `only ${usedBytes} bytes fit`)
  assert.match((await runCli(['status', '--url', live.url(0)])).stdout, /^2 +its disk sets the memory limit/m)
  for (const letter of 'bc') await cluster.writeAll(letter)
  await Promise.all([cluster.backup('full'), cluster.writeAll('d')])
  await live.stop(2)
  for (const letter of 'efg') await cluster.writeAll(letter)
  assert.ok((await live.status(0)).epoch > 0, 'the member needs a checkpoint')
  live.start(2)
  for (const letter of 'hi') await cluster.writeAll(letter)
  await cluster.assertHolds('i')
  await cluster.writeAll(null, cluster.keys >> 1)
  await cluster.backup('half')
  await cluster.assertHolds('i')
}

/** A backlog that cannot be discarded fills the journal of member 1, through the writes of a member with more space. */
export async function holdsBackPeers(cluster: SmallCluster): Promise<void> {
  const { live } = cluster
  await live.stop(2)
  cluster.keys = 1
  let code = ''
  while (code === '') code = await pause(5).then(() => cluster.attempt(0, 'a'))
  assert.is(code, 'busy')
  // Large writes are throttled by now, and small ones fill the rest.
  const put = async () => (await fetch(`${live.url(0)}/kv/small`, { method: 'PUT', body: 'x'.repeat(4000) })).text()
  let refusal = await put()
  assert.is(refusal, '')
  while (refusal === '') refusal = (await Promise.all(Array.from({ length: 16 }, put))).join('')
  assert.match(refusal, /busy/)
  assert.match((await live.status(0)).warnings.join(), /journal fills its share/)
  live.start(2)
  await cluster.writeAll('b')
  await cluster.assertHolds('b')
}

/** Two downloads of backups stall, so that their checkpoints stay on the disk of a member. */
export async function survivesStalledBackups(cluster: SmallCluster): Promise<void> {
  await cluster.fill()
  const downloads: Response[] = []
  for (const letter of 'bc') {
    downloads.push(await fetch(`${cluster.live.url(0)}/backup`))
    assert.is(downloads.at(-1)?.status, 200)
    await cluster.writeAll(letter)
  }
  const overwrite = async () => {
    for (const letter of 'defgh') await cluster.writeAll(letter)
  }
  const overwritten = overwrite()
  await Promise.race([overwritten, pause(20_000)])
  for (const { body } of downloads) await body?.cancel().catch(() => {})
  await overwritten
  await cluster.assertHolds('h')
}

/** Data above the default limit load, and can be deleted. */
export async function shrinks(cluster: SmallCluster): Promise<void> {
  const { live, setting } = cluster
  await cluster.setLimit(setting.volumeBytes / 5)
  assert.match((await live.status(0)).warnings.join(), /memory limit exceeds an eighth of the disk/)
  await cluster.fill()
  await cluster.restartAll()
  await cluster.assertHolds('a')
  assert.is(await cluster.write(2 * cluster.keys, 'a'), 'memory_full')
  await cluster.writeAll(null, cluster.keys >> 2)
  assert.is(await cluster.write(cluster.keys, 'a'), '')
}

/** An explicit limit lets the data outgrow the volumes. Enlarging them is enough, with or without a restart. */
export async function isRescued(cluster: SmallCluster): Promise<void> {
  const { live, volumes, setting } = cluster
  await cluster.setLimit(setting.volumeBytes)
  // Members take checkpoints at different times, so one can refuse writes for good while the others accept them.
  const writeAtAnyMember = async () => {
    for (const id of live.ids) if ((await cluster.attempt(cluster.keys, 'a', id)) === '') return true
    return false
  }
  // The volume of a member with a recent checkpoint is nearly full before its next one is due.
  const isStuck = () => {
    const logs = live.ids.map((id) => live.process(id).stderr)
    return logs.some((log) => /disk space for a checkpoint/.test(log)) && logs.every((log) => OUT_OF_SPACE.test(log))
  }
  // Each key has its own deadline, because a busy machine takes minutes to fill the volumes.
  for (let isWritten = true; isWritten;) {
    await until(`key ${cluster.keys} is written, or no checkpoint fits`, async () => {
      isWritten = await writeAtAnyMember()
      return isWritten || isStuck()
    })
    if (isWritten) cluster.keys++
  }
  await live.stop(2)
  live.start(2)
  await until('it starts on a full volume', async () => OUT_OF_SPACE.test(live.process(2).stderr))
  for (const volume of volumes) volume.enlarge(8 * setting.volumeBytes)
  await cluster.writeAll('b')
  await cluster.assertHolds('b')
  await cluster.backup('rescued')
}

/** The default limit follows the smallest volume, without a restart. */
export async function grows(cluster: SmallCluster): Promise<void> {
  const { live, volumes, setting } = cluster
  for (const volume of volumes.slice(1)) volume.enlarge(2 * setting.volumeBytes)
  await until('only member 0 is named', async () => {
    const { stdout } = await runCli(['status', '--url', live.url(1)])
    return stdout.match(/^\d(?= +its disk sets)/gm)?.join() === '0'
  })
  volumes[0]?.enlarge(2 * setting.volumeBytes)
  await cluster.untilLimit((bytes) => bytes > setting.volumeBytes / 5)
}
