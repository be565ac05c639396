import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { FootprintBuilder, hashed } from '../../../src/core/engine/footprint.ts'
import { hashOrder, namespaceOf } from '../../../src/store/encoding/namespaces.ts'
import { isReserved } from '../../../src/store/encoding/reserved-keys.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { Keyspace } from '../../../src/store/keyspace/keyspace.ts'
import type { ScriptRunner } from '../../../src/store/scripting/script.ts'

/** Called for every key that a state machine touches: a range of a larger array. */
export interface Access {
  read(bytes: Uint8Array, start: number, end: number): void
  write(bytes: Uint8Array, start: number, end: number): void
}

/**
 * A state machine whose `apply` may touch only the keys that its `footprint` names, and write only those that it names
 * as written; anything else throws. `make` gets the hook that the machine must call for its accesses.
 *
 * @param hasNamespace selects the keys whose namespace the footprint must also read, or else write instead of the key
 */
export function checkedMachine(
  make: (access: Access) => StateMachine,
  hasNamespace: (bytes: Uint8Array, start: number, end: number) => boolean = () => false,
): StateMachine {
  /** The hashes that the current command may read and write; null between commands. */
  let allowed: { readonly read: Set<string>; readonly write: Set<string>; readonly everything: boolean } | null = null
  const check = (kind: 'read' | 'write', bytes: Uint8Array, start: number, end: number) => {
    if (allowed === null || allowed.everything) return
    const { lo, hi } = namespaceOf(bytes, start, end)
    const namespace = hasNamespace(bytes, start, end) ? `${lo},${hi}` : null
    if (namespace !== null && allowed.write.has(namespace)) return
    hashOrder(bytes, start, end)
    if (allowed[kind].has(`${hashed.lo},${hashed.hi}`) && (namespace === null || allowed.read.has(namespace))) return
    const key = JSON.stringify(String.fromCharCode(...bytes.subarray(start, end)))
    throw new Error(`apply would ${kind} the key ${key}, which its footprint does not name so`)
  }
  const machine = make({
    read: (bytes, start, end) => check('read', bytes, start, end),
    write: (bytes, start, end) => check('write', bytes, start, end),
  })
  return {
    footprint: (bytes, start, end, keys) => machine.footprint(bytes, start, end, keys),
    apply(bytes, start, end, result) {
      allowed = allowedBy(machine, bytes, start, end)
      try {
        machine.apply(bytes, start, end, result)
      } finally {
        allowed = null
      }
    },
    timestamps: { stamp: (...args) => machine.timestamps?.stamp(...args), expiries: null },
    snapshot: () => machine.snapshot(),
    restore: (chunks) => machine.restore(chunks),
    checksums: machine.checksums,
  }
}

function allowedBy(machine: StateMachine, bytes: Uint8Array, start: number, end: number) {
  const builder = new FootprintBuilder()
  machine.footprint(bytes, start, end, builder)
  const words = builder.take()
  const header = words[0] as number
  const writes = header % 0x8000_0000
  const read = new Set<string>()
  const write = new Set<string>()
  for (let key = 0; 1 + 2 * key < words.length; key++) {
    const hash = `${words[1 + 2 * key]},${words[2 + 2 * key]}`
    read.add(hash)
    if (key < writes) write.add(hash)
  }
  return { read, write, everything: header >= 0x8000_0000 }
}

/** A keyspace that reports its accesses. */
export class WatchedKeyspace extends Keyspace {
  readonly #access: Access

  constructor(access: Access) {
    super()
    this.#access = access
  }

  override find(bytes: Uint8Array, start: number, end: number): number {
    this.#access.read(bytes, start, end)
    return super.find(bytes, start, end)
  }

  override put(...args: Parameters<Keyspace['put']>): void {
    this.#access.write(args[0], args[1], args[2])
    super.put(...args)
  }

  override expire(bytes: Uint8Array, start: number, end: number, deadlineMs: number, stampMs: number): void {
    this.#access.write(bytes, start, end)
    super.expire(bytes, start, end, deadlineMs, stampMs)
  }

  override saveCollection(...args: Parameters<Keyspace['saveCollection']>): void {
    this.#access.write(args[0], 0, args[0].length)
    super.saveCollection(...args)
  }

  override remove(...args: Parameters<Keyspace['remove']>): boolean {
    this.#access.write(args[0], args[1], args[2])
    return super.remove(...args)
  }
}

/** The key-value store under {@link checkedMachine}. */
export function checkedKeyValueStore(scripts: ScriptRunner | null = null): StateMachine {
  return checkedMachine(
    (access) => new KeyValueMachine(() => new WatchedKeyspace(access), scripts),
    (bytes, start, end) => !isReserved(bytes, start, end),
  )
}
