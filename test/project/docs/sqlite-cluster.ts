/** Runs the machine of examples/sqlite with any schema, on real replicas in this process. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Replica, type StateMachine } from '../../../src/consensus/index.ts'
import { withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { HANG_MS, until, untilDone } from '../../support/until.ts'

export type Versions = readonly { migration: string; statements: Record<string, string> }[]

export interface SqlResult {
  readonly rows?: Record<string, unknown>[]
  readonly error?: string
}

export async function sqliteMachine(versions: Versions): Promise<StateMachine> {
  // The path is computed, so that the example imports the built package, as it does for users.
  const example = await import(new URL('../../../examples/sqlite/machine.ts', import.meta.url).href)
  return example.sqliteMachine(versions)
}

class SqliteCluster {
  readonly folder: string
  /** The release that the next start runs. */
  versions: Versions
  readonly #addresses: string[]
  readonly #running = new Map<number, { replica: Replica; machine: StateMachine }>()

  constructor(folder: string, ports: readonly number[], versions: Versions) {
    this.folder = folder
    this.versions = versions
    this.#addresses = ports.map((port) => `127.0.0.1:${port}`)
  }

  replica(id: number): Replica {
    return this.#running.get(id)?.replica as Replica
  }

  async #open(id: number): Promise<void> {
    const machine = await sqliteMachine(this.versions)
    const replica = await Replica.open({
      ...(id < 3 ? { id, peers: this.#addresses.slice(0, 3) } : { join: this.#addresses[id] as string }),
      data: join(this.folder, `${id}`),
      machine,
      requestTimeoutMs: HANG_MS,
      checkpointBytesPerSecond: Number.POSITIVE_INFINITY,
      onFailure: (error) => console.error(`replica ${id} has stopped: ${error.message}`),
    })
    this.#running.set(id, { replica, machine })
  }

  async stop(...ids: number[]): Promise<void> {
    await Promise.all(ids.map((id) => this.replica(id)?.close()))
    for (const id of ids) this.#running.delete(id)
  }

  async restart(...ids: number[]): Promise<void> {
    await this.stop(...ids)
    for (const id of ids) await this.#open(id)
    for (const { replica } of this.#running.values()) await replica.ready()
  }

  /** Replaces member 2 by a new member 3. */
  async replace(): Promise<void> {
    await this.stop(2)
    await this.#open(3)
    await this.replica(0).change({ kind: 'replace', id: 2, address: this.#addresses[3] as string })
    await this.replica(3).ready()
  }

  /** Upgrades the cluster version, even if a member is down. */
  async upgrade(): Promise<void> {
    await this.replica(0).change({ kind: 'upgrade' }, true)
    for (const { replica } of this.#running.values())
      await until(() => replica.machineVersion === this.versions.length - 1, 'the upgrade')
  }

  /** Takes a checkpoint by means of a backup, and returns the path of that backup. */
  async checkpoint(id: number): Promise<string> {
    await until(() => this.replica(id).notReady === null, 'the replica to catch up')
    const [backup, file] = [await this.replica(id).backup(), join(this.folder, 'backup')]
    await writeFile(file, backup.pieces).finally(() => backup.close())
    return file
  }

  async call(id: number, name: string, parameters: object = {}): Promise<SqlResult> {
    await this.replica(id).ready()
    const result = await this.replica(id).propose(Buffer.from(JSON.stringify([name, parameters])))
    return JSON.parse(Buffer.from(result).toString())
  }

  /** Fails unless a read returns these rows at every replica, and all snapshots are equal. Returns the snapshot. */
  async expect(read: string, rows: readonly object[]): Promise<Buffer> {
    let first: Buffer | undefined
    for (const [id, { machine }] of this.#running) {
      assert.equal(await untilDone(() => this.call(id, read)), { rows }, `${read} at replica ${id}`)
      const snapshot = Buffer.concat([...machine.snapshot()])
      first ??= snapshot
      assert.ok(snapshot.equals(first), `the snapshot of replica ${id} differs`)
    }
    return first as Buffer
  }
}

export function withCluster(versions: Versions, use: (cluster: SqliteCluster) => Promise<void>): Promise<void> {
  return withFolder(async (folder) => {
    const cluster = new SqliteCluster(folder, await freePorts(4), versions)
    try {
      await cluster.restart(0, 1, 2)
      await use(cluster)
    } finally {
      await cluster.stop(0, 1, 2, 3)
    }
  })
}
