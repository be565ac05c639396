/** Intercepts the calls of the storage code into `node:fs`. LMDB's own calls are native, and never fail here. */
import { AsyncLocalStorage } from 'node:async_hooks'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { dirname } from 'node:path'
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises'
import { ChunkReceiver, SealingWriter } from '../../../../src/consensus/storage/checkpoint.ts'
import { FileCheckpoints } from '../../../../src/consensus/storage/checkpoint-store.ts'
import { DataDirectory } from '../../../../src/consensus/storage/directory.ts'
import { FileJournal } from '../../../../src/consensus/storage/file-journal.ts'
import { LmdbJournal } from '../../../../src/consensus/storage/lmdb.ts'
import { Segment } from '../../../../src/consensus/storage/segment.ts'

export interface Fault {
  /** The function, its path within the data directory, and how often both have occurred: `open /checkpoints #2`. */
  readonly call: string
  readonly code: string
}

/** The path of a directory in memory. */
export const IN_MEMORY = 'in-memory'

/** On a volume of this size, a segment of the journal has 64 KiB. */
const VOLUME = { type: 0, bsize: 4096, blocks: 2048, bavail: 2048 }

/** A journal retries a write after 200 ms of real time. A longer timer that starts later cannot fire before that. */
const AFTER_RETRY_MS = 210

/** The calls that make something durable. Segments are opened with O_DSYNC. */
const SYNC = /^(sync|f(data)?sync(Sync)?|writev?) /

/** Returns the errors with which a call is made to fail. */
export function faultsOf(call: string): Fault[] {
  if (/^(open|readdir|readFile)/.test(call)) return [{ call, code: 'EMFILE' }]
  return (/^(write|mkdir|rename)/.test(call) ? ['EIO', 'ENOSPC'] : ['EIO']).map((code) => ({ call, code }))
}

type Method = (this: unknown, ...args: unknown[]) => unknown
type Around = (original: (...args: unknown[]) => unknown, args: unknown[]) => unknown

/** An operation of the storage, such as the write of a group. It must not succeed if one of its syncs has failed. */
interface Operation {
  hasFailedSync: boolean
}

const operations = new AsyncLocalStorage<Operation>()

export class FileSystem {
  /** Calls are listed, and can fail, only while this is true. */
  isArmed = false
  hasFailed = false
  readonly calls: string[] = []
  readonly violations: string[] = []
  /** The renames that a power loss may undo, because their directory has not been synced. */
  unsynced: (readonly [from: string, to: string])[] = []
  readonly #root: string
  readonly #fault: Fault | null
  readonly #counts = new Map<string, number>()
  readonly #paths = new Map<unknown, string>()
  readonly #pending = new Set<Promise<unknown>>()
  readonly #undo: (() => void)[] = []

  /** Intercepts calls until {@link restore}. */
  constructor(root: string, fault: Fault | null) {
    this.#root = root
    this.#fault = fault
    for (const name of functionsOf(fs)) {
      if (name.endsWith('Sync')) this.#interceptSync(name)
      else if (`${name}Sync` in fs) this.#interceptCallback(name)
    }
    for (const name of functionsOf(fs.promises)) this.#interceptPromise(fs.promises, name)
    syncBuiltinESMExports()
    this.#watchStorage()
  }

  restore(): void {
    for (const undo of this.#undo) undo()
    syncBuiltinESMExports()
  }

  /** Resolves when no I/O is in progress, and all promises have settled. */
  async idle(): Promise<void> {
    do {
      if (this.#pending.size > 0) await Promise.all(this.#pending)
      await turn()
    } while (this.#pending.size > 0)
  }

  /** Runs an operation on the real disk. */
  operation<T>(name: string, run: () => T): T {
    const operation = { hasFailedSync: false }
    const succeeded = () => {
      if (operation.hasFailedSync) this.violations.push(`${name} succeeds although a sync has failed`)
    }
    const result = operations.run(operation, run)
    if (!(result instanceof Promise)) {
      succeeded()
      return result
    }
    const ended: Promise<unknown> = result.then(succeeded, () => {}).then(() => this.#pending.delete(ended))
    this.#pending.add(ended)
    // A derived promise is still reported if the caller ignores its rejection.
    return result.then() as T
  }

  /** Treats the methods of an object on the real disk as operations, and those of the objects that they return. */
  watch<T>(object: T): T {
    const kind = [DataDirectory, FileCheckpoints, SealingWriter, ChunkReceiver].find((one) => object instanceof one)
    if (kind === undefined) return object
    for (const name of functionsOf(kind.prototype).filter((one) => !Object.hasOwn(object as object, one))) {
      this.#replace(object as object, name, (original, args) => {
        const result = this.operation(`${kind.name}.${name}`, () => original(...args))
        return result instanceof Promise ? result.then((value) => this.watch(value)) : this.watch(result)
      })
    }
    return object
  }

  #watchStorage(): void {
    this.#replace(Segment, 'create', (original, args) => this.operation('Segment.create', () => original(...args)))
    for (const { prototype } of [FileJournal, LmdbJournal]) {
      this.#replace(prototype, 'closeFiles', (original) => this.operation('closing the journal', original))
      this.#replace(prototype, 'write', (original, [group, done]) => {
        const write = (resolve: Method, reject: Method) =>
          original(group, (error: NodeJS.ErrnoException | null) => {
            if (error === null) resolve()
            else reject()
            Reflect.apply(done as Method, null, [error])
            if (error?.code === 'EMFILE' || error?.code === 'ENOSPC')
              void this.operation('a retry', () => pause(AFTER_RETRY_MS))
          })
        this.operation('a write of the journal', () => new Promise(write)).catch(() => {})
      })
    }
  }

  #interceptSync(name: string): void {
    this.#intercept(fs, name, (original, args) => {
      const error = this.#errorOf(name, args[0])
      // This function reports every error as a missing file.
      if (error !== null && name === 'existsSync') return false
      // A failed close releases its descriptor too.
      if (error !== null && name === 'closeSync') original(...args)
      if (error !== null) throw error
      return this.#returned(name, args, original(...args))
    })
  }

  #interceptCallback(name: string): void {
    this.#intercept(fs, name, (original, args) => {
      const error = this.#errorOf(name, args[0])
      return error === null ? original(...args) : setImmediate(args.at(-1) as Method, error)
    })
  }

  /** @param path the file of a handle, whose methods have no such argument */
  #interceptPromise(object: object, name: string, path?: string): void {
    this.#intercept(object, name, (original, args) => {
      const error = this.#errorOf(name, path ?? args[0])
      return this.operation(name, async () => {
        const result = await (error === null || name === 'close' ? original(...args) : turn())
        if (error !== null) throw error
        return this.#returned(name, path === undefined ? args : [path], result)
      })
    })
  }

  #returned(name: string, args: unknown[], result: unknown): unknown {
    const [path, other] = args as [string, string]
    if (name === 'rename' && path.startsWith(this.#root)) this.unsynced.unshift([path, other])
    if (name === 'sync') this.unsynced = this.unsynced.filter(([, to]) => dirname(to) !== path)
    if (name === 'openSync') this.#paths.set(result, path)
    if (name === 'open') {
      const handle = result as fs.promises.FileHandle
      this.#paths.set(handle.fd, path)
      for (const method of new Set(['close', ...functionsOf(Object.getPrototypeOf(handle))]))
        this.#interceptPromise(handle, method, path)
    }
    return name.startsWith('statfs') ? VOLUME : result
  }

  /** Lists a call, and returns its error if it is the one that fails. */
  #errorOf(name: string, target: unknown): Error | null {
    if (!this.isArmed || this.hasFailed) return null
    const path = (this.#paths.get(target) ?? String(target))
      .replace(this.#root, '')
      .replace(dirname(this.#root), '..')
      .replace(/[0-9a-f]{12}|(?<=\/fd\/)\d+/g, '*')
    // The peers look for an attempts file too.
    if (path.startsWith(IN_MEMORY)) return null
    const kind = `${name} ${path || '/'}`
    this.#counts.set(kind, (this.#counts.get(kind) ?? 0) + 1)
    const call = `${kind} #${this.#counts.get(kind)}`
    this.calls.push(call)
    if (call !== this.#fault?.call) return null
    this.hasFailed = true
    if (SYNC.test(call)) {
      const operation = operations.getStore()
      if (operation === undefined) this.violations.push('a sync belongs to no operation that is watched')
      else operation.hasFailedSync = true
    }
    return Object.assign(new Error(`${this.#fault.code}: injected into ${call}`), { code: this.#fault.code })
  }

  /** Like `#replace`, but leaves out the calls of Node itself and of lmdb. */
  #intercept(object: object, name: string, around: Around): void {
    const replacement = this.#replace(object, name, (original, args) =>
      /^file:(?!.*node_modules)/.test(callerOf(replacement)) ? around(original, args) : original(...args),
    )
  }

  #replace(object: object, name: string, around: Around): Method {
    const original: Method = Reflect.get(object, name)
    function replacement(this: unknown, ...args: unknown[]) {
      return around(original.bind(this), args)
    }
    Reflect.set(object, name, Object.assign(replacement, original))
    this.#undo.push(() => Reflect.set(object, name, original))
    return replacement
  }
}

function functionsOf(object: object): string[] {
  return Object.entries(Object.getOwnPropertyDescriptors(object))
    .filter(([name, { value }]) => typeof value === 'function' && name !== 'constructor')
    .map(([name]) => name)
}

/** Returns the file from which a running function was called. */
function callerOf(callee: Method): string {
  const { prepareStackTrace, stackTraceLimit } = Error
  Error.prepareStackTrace = (_, [caller]) => caller?.getFileName() ?? ''
  Error.stackTraceLimit = 1
  const holder = { stack: '' }
  Error.captureStackTrace(holder, callee)
  const { stack } = holder
  Object.assign(Error, { prepareStackTrace, stackTraceLimit })
  return stack
}
