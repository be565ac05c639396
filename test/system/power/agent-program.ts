/** Runs replicas through the public API, in the guest or on the host. Each call and each response is a line of JSON. */
import { constants } from 'node:fs'
import files from 'node:fs/promises'
import { createInterface } from 'node:readline'
import { KeyValueStore, Replica, type ReplicaOptions } from '../../../src/index.ts'

export type Options = Omit<ReplicaOptions, 'machine'>
export type Calls = typeof calls

const replicas = new Map<number, { replica: Replica; log: string[] }>()
const replicaOf = (n: number) => replicas.get(n)?.replica as Replica
const valueFor = (key: string, version: number, bytes: number) => Buffer.alloc(bytes, `${version} ${bytes} ${key};`)
const { open } = files

/** Returns 0 for a missing key, and throws for a value that was never written. */
function versionOf(key: string, value: string | null): number {
  if (value === null) return 0
  const [version = 0, bytes] = value.split(' ', 2).map(Number)
  if (bytes === value.length && valueFor(key, version, bytes).toString() === value) return version
  throw new Error(`the value of ${key} is corrupt`)
}

const calls = {
  async open(n: number, options: Options) {
    const log: string[] = []
    const add = (_: object, message: string) => void log.push(message)
    const logger = { info: add, warn: add, error: add }
    const onFailure = (error: Error) => log.push(`stopped: ${error.message}`)
    replicas.set(n, {
      log,
      replica: await Replica.open({ ...options, machine: new KeyValueStore(), logger, onFailure }),
    })
  },
  ready: (n: number) => replicaOf(n).ready(),
  log: (n: number) => [...new Set(replicas.get(n)?.log)].join('; '),
  put: (n: number, key: string, version: number, bytes: number) => replicaOf(n).put(key, valueFor(key, version, bytes)),
  versions: (n: number, keys: string[]) =>
    Promise.all(keys.map(async (key) => versionOf(key, await replicaOf(n).get(key)))),
  /** A backup begins with a checkpoint. */
  checkpoint: async (n: number) => (await replicaOf(n).backup()).close(),
  async replace(n: number, id: number, address: string) {
    const { members } = replicaOf(n).members()
    if (members.some((member) => member.id === id)) await replicaOf(n).change({ kind: 'replace', id, address }, true)
  },
  close: (n: number) => replicaOf(n).close(),
  async closeAll() {
    await Promise.all([...replicas.values()].map(({ replica }) => replica.close()))
    replicas.clear()
  },
  /** The defect of the control: a file journal that is opened meanwhile does not wait for the disk. */
  ignoreDsync(isIgnored: boolean) {
    files.open = (path, flags, mode) =>
      open(path, isIgnored && typeof flags === 'number' ? flags & ~constants.O_DSYNC : flags, mode)
  },
  pid: () => process.pid,
}

createInterface(process.stdin)
  .on('close', () => process.exit())
  .on('line', async (line) => {
    const [id, name, ...args] = JSON.parse(line) as [number, keyof Calls, ...unknown[]]
    // LMDB prints its errors without a line break.
    const respond = (response: object) => process.stdout.write(`\n@${JSON.stringify(response)}\n`)
    try {
      respond({ id, result: await Reflect.apply(calls[name], null, args) })
    } catch (error) {
      respond({ id, error: (error as Error).message })
    }
  })
