import { EpaxosError, ErrorCode, isOutOfMemory } from '../../consensus/base/errors.ts'
import type { FootprintBuilder } from '../../consensus/engine/footprint.ts'
import { NEW_INSTANCE } from '../../consensus/execution/capabilities.ts'
import { ChunkReader } from '../../consensus/execution/chunks.ts'
import type {
  Checksums,
  CommandDescription,
  Incremental,
  IncrementalRestore,
  IncrementalSnapshot,
  KeyedHashing,
  KeyspaceSupport,
  Maintenance,
  Sizes,
  StateMachine,
  Timestamps,
  Versioning,
  Watchable,
} from '../../consensus/execution/machine.ts'
import type { ResultBuffer } from '../../consensus/execution/result-buffer.ts'
import type { ClusterVersion } from '../../consensus/protocol/cluster-version.ts'
import { KeyQueries } from '../keyspace/key-queries.ts'
import { Keyspace } from '../keyspace/keyspace.ts'
import { KeyspaceMaintenance } from '../keyspace/maintenance.ts'
import { ENTRY_BYTES } from '../keyspace/records/records.ts'
import { readKeyspace, writeKeyspace } from '../keyspace/snapshot.ts'
import { readCall, timeOf, writeFailure, writeSuccess, writeTime } from './call.ts'
import { checkCommands } from './check.ts'
import { imitatesOutOfMemory } from './imitation.ts'
import { type CallEffects, type Change, keysOf, runCommand } from './run.ts'
import { assertJson } from './text.ts'
import type { JsonCommands, JsonRead, JsonWrite } from './types.ts'

/** A function call costs about as much as copying this many bytes, and JSON processing `JSON_WORK` times a copy. */
const FUNCTION_WORK = 16 << 10
const JSON_WORK = 16

/** Each argument takes stack space, and a stack overflow would stop every replica. */
const MAX_ARGUMENTS = 1024

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

/**
 * Creates a state machine from functions over keys with JSON values. `Replica.call` calls them by name.
 *
 * The functions run on every replica, so they must be deterministic: they may use only their values and arguments (both
 * are copies) and `agreedTime`, and no clock, randomness or file. Never change the behaviour of a function, because
 * journals replay old calls: add a new command and keep the old one.
 *
 * Throws an `EpaxosError` with code `configuration` if a command is invalid.
 */
export function jsonMachine<Commands extends JsonCommands>(commands: Commands): JsonMachine<Commands> {
  return new JsonMachine(commands)
}

/** The state machine that {@link jsonMachine} creates. */
export class JsonMachine<Commands extends JsonCommands = JsonCommands> implements StateMachine {
  /** The functions as they were passed in, so that a test can call them directly. */
  readonly commands: Commands
  readonly version: number
  readonly names: Readonly<Record<string, number>>
  readonly #byName: ReadonlyMap<string, JsonWrite | JsonRead>
  readonly #keyspace = new Keyspace()
  readonly queries = new KeyQueries(this.#keyspace)
  readonly versioning: Versioning = this
  readonly incremental: Incremental = this
  readonly checksums: Checksums = this
  readonly sizes: Sizes = this
  readonly timestamps: Timestamps = this
  readonly keyspace: KeyspaceSupport = this
  readonly watches: Watchable = this.queries
  readonly kind: string = 'JSON machine'
  readonly expiries = null
  readonly hashing: KeyedHashing = this.#keyspace
  readonly maintenance: Maintenance = new KeyspaceMaintenance([this.#keyspace])
  /** The state machine version that the cluster uses. */
  #version = Number.POSITIVE_INFINITY

  constructor(commands: Commands) {
    checkCommands(commands)
    this.commands = commands
    // A lookup in the object would also find inherited properties such as `toString`.
    this.#byName = new Map(Object.entries(commands))
    this.names = Object.fromEntries(Object.entries(commands).map(([name, { since = 0 }]) => [name, since]))
    this.version = Math.max(...Object.values(this.names))
  }

  /** Returns an empty machine with the same functions. Each replica needs its own. */
  fresh(): JsonMachine<Commands> {
    return new JsonMachine(this.commands)
  }

  [NEW_INSTANCE](): StateMachine {
    return this.fresh()
  }

  describe(bytes: Uint8Array, start: number, end: number): CommandDescription {
    return { name: readCall(bytes, start, end).name }
  }

  footprintOfKey(key: Uint8Array, keys: FootprintBuilder): void {
    keys.read(key)
  }

  prefetch(): void {}

  resultBytes(): number {
    return 0
  }

  /** Whether the command exists and is read-only. */
  reads(name: string): boolean {
    return 'read' in (this.#byName.get(name) ?? {})
  }

  get liveBytes(): number {
    return this.#keyspace.liveBytes
  }

  useVersion({ machine }: ClusterVersion): void {
    this.#version = machine
  }

  footprint(bytes: Uint8Array, start: number, end: number, keys: FootprintBuilder): void {
    const { name, args } = readCall(bytes, start, end)
    const command = this.#byName.get(name)
    if (command === undefined)
      throw bad(`unknown command ${name}; available commands: ${[...this.#byName.keys()].join(', ')}`)
    const { since = 0 } = command
    if (since > this.#version) {
      throw bad(
        `${name} needs state machine version ${since}, but the cluster uses ${this.#version}; run epaxos upgrade`,
      )
    }
    if (args.length > MAX_ARGUMENTS) throw bad(`${name}: too many arguments (limit ${MAX_ARGUMENTS}); pass an array`)
    // A function that recurses over deeply nested arguments would overflow the stack and stop every replica.
    assertJson(args, `${name}: arguments`)
    for (const key of keysOf(command, args)) {
      if ('run' in command) keys.write(key)
      else keys.read(key)
    }
  }

  stamp(bytes: Uint8Array, start: number, _end: number, now: () => number | null): void {
    writeTime(bytes, start, now() ?? 0)
  }

  apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    const keyspace = this.#keyspace
    const { name, args } = readCall(bytes, start, end)
    const command = this.#byName.get(name)
    if (command === undefined) {
      const why = `the journal contains unknown command ${name}; restore that command, or use empty data directories`
      throw new EpaxosError(ErrorCode.outdated, why)
    }
    let work = end - start
    const run = (given: unknown[]): CallEffects => {
      const keys = keysOf(command, given)
      const values = keys.map((key) => this.#textOf(key))
      for (const text of values) work += text?.length ?? 0
      // `keys` may have changed its arguments.
      const copies = readCall(bytes, start, end).args
      return runCommand(command, keys, values, copies, timeOf(bytes, start))
    }
    let effects: CallEffects | null = null
    try {
      effects = run(args)
    } catch (error) {
      // Other replicas may have enough memory, so a real lack of it must not become a result.
      if (isOutOfMemory(error) && !imitatesOutOfMemory(() => run(readCall(bytes, start, end).args))) throw error
      writeFailure(error, result)
    }
    const growth = this.#growthOf(effects?.changes ?? [])
    if (growth > result.allowance.growth) {
      result.exceed('growth', growth)
      effects = null
    }
    for (const [key, value] of effects?.changes ?? []) {
      if (value === null) keyspace.remove(key, 0, key.length)
      else keyspace.put(key, 0, key.length, value, 0, value.length)
      work += value?.length ?? 0
    }
    if (effects !== null) writeSuccess(effects.result, 'read' in command, result)
    result.addWork(FUNCTION_WORK + JSON_WORK * work)
  }

  /** By how much the changes would increase {@link liveBytes}. */
  #growthOf(changes: readonly Change[]): number {
    const { records } = this.#keyspace
    let growth = 0
    for (const [key, value] of changes) {
      const entry = this.#keyspace.find(key, 0, key.length)
      if (entry >= 0) growth -= ENTRY_BYTES + key.length + records.valueEnd(entry) - records.valueStart(entry)
      if (value !== null) growth += ENTRY_BYTES + key.length + value.length
    }
    return growth
  }

  #textOf(key: Uint8Array): string | undefined {
    const { records } = this.#keyspace
    const entry = this.#keyspace.find(key, 0, key.length)
    if (entry < 0) return undefined
    return decoder.decode(records.bytes(entry).subarray(records.valueStart(entry), records.valueEnd(entry)))
  }

  snapshot(): Iterable<Uint8Array> {
    return writeKeyspace(this.#keyspace)
  }

  capture(): IncrementalSnapshot {
    return this.#keyspace.capture()
  }

  /** Throws an `EpaxosError` with code `corrupt` for an invalid snapshot, and leaves the state unchanged. */
  restore(chunks: Iterable<Uint8Array>): void {
    const { steps, finish } = this.beginRestore(chunks)
    for (const _ of steps);
    finish()
  }

  beginRestore(chunks: Iterable<Uint8Array>): IncrementalRestore {
    const keyspace = new Keyspace()
    return { steps: read(keyspace, new ChunkReader(chunks)), finish: () => this.#keyspace.replaceWith(keyspace) }
  }

  stateHash(): string {
    return this.#keyspace.hash
  }

  stateSum(): number {
    return this.#keyspace.sumLo
  }
}

function* read(keyspace: Keyspace, source: ChunkReader): Iterable<void> {
  yield* readKeyspace(keyspace, source)
  source.end()
}

function bad(what: string): EpaxosError {
  return new EpaxosError(ErrorCode.badCommand, what)
}
