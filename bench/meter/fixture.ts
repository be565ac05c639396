import { type Allowance, NO_LIMITS } from '../../src/consensus/execution/allowance.ts'
import { ResultBuffer } from '../../src/consensus/execution/result-buffer.ts'
import { fromLatin1 } from '../../src/core/base/bytes.ts'
import { OWN_CLUSTER_VERSION } from '../../src/core/protocol/cluster-version.ts'
import { KeyValueStore } from '../../src/embedded/key-value-store.ts'
import { LATEST_FORMAT } from '../../src/store/base/format.ts'
import { UniqueTimes } from '../../src/store/base/unique-times.ts'
import { Arguments, ReplyError } from '../../src/store/commands/handler/arguments.ts'
import { type CommandDefinition, takes } from '../../src/store/commands/handler/definition.ts'
import { Seeds, stampCommand } from '../../src/store/commands/operations.ts'
import { MAX_VALUE_BYTES, sequenceCommand } from '../../src/store/encoding/commands.ts'
import { dataCommand } from '../../src/store/encoding/data-command.ts'
import { scriptCommand, wideScript } from '../../src/store/encoding/script-command.ts'
import { element, NOW_MS, type Shape } from './cases.ts'

const LOOP = 'local n = tonumber(table.remove(ARGV)) for i = 1, n do redis.pcall(unpack(ARGV)) end'

type Run = (name: string, key: string, ...args: string[]) => void

/** Adds the element with this index to a key. */
const FILLS: { readonly [type: string]: (run: Run, key: string, shape: Shape, index: number) => void } = {
  // Every other element is the same, which is the worst case for LREM.
  list: (run, key, shape, at) => run('rpush', key, element(shape, at % 2 === 0 ? 0 : (at * 7919) % shape.count)),
  set: (run, key, shape, at) => run('sadd', key, element(shape, at)),
  'sorted-set': (run, key, shape, at) => run('zadd', key, String(((at * 7919) % shape.count) / 3), element(shape, at)),
  hash: (run, key, shape, at) => {
    const ttl = at % 2 === 0 ? ['PX', String(1000 + at)] : []
    run('hsetex', key, ...ttl, 'FIELDS', '1', element(shape, at), element(shape, at))
  },
  // Half of the entries are pending, and there is one more group per 500 entries.
  stream: (run, key, shape, at) => {
    run('xadd', key, `${at + 1}-1`, 'f', element(shape, at))
    if (at % 500 === 0) run('xgroup|create', key, at === 0 ? 'group' : `group${at}`, '0')
    if (at % 2 === 1) run('xreadgroup', key, 'GROUP', 'group', 'consumer', 'COUNT', '1', 'STREAMS', '>')
  },
  // Only the largest shape is dense. The elements differ from those of the calls, so that `PFADD` has to write.
  hyperloglog: (run, key, _shape, at) => run('pfadd', key, `${key}${at}`),
  // A string has room for all elements.
  string: (run, key, { count, lengths }, at) => {
    if (at === 0) run('append', key, '1'.repeat(Math.min(MAX_VALUE_BYTES >>> 1, count * Math.max(...lengths))))
  },
}

/** The types of data on which a command is measured. */
export function typesFor({ group }: CommandDefinition): readonly string[] {
  if (group in FILLS) return [group]
  return group === 'bitmap' ? ['string'] : ['string', 'list', 'sorted-set']
}

/** A store whose keys `key` and `other` hold data of one type and shape. With strings it has many more keys. */
export class Fixture {
  readonly store = new KeyValueStore()
  readonly result = new ResultBuffer()
  readonly #snapshot: readonly Uint8Array[]

  constructor(type: string, shape: Shape, version = OWN_CLUSTER_VERSION) {
    this.store.versioning.useVersion(version)
    const fill = FILLS[type] as (typeof FILLS)[string]
    const run: Run = (name, key, ...args) => void this.apply(this.#stamped(dataCommand(name, [key], args)))
    for (let at = 0; at < shape.count; at++) {
      fill(run, 'key', shape, at)
      if (at < shape.count / 2) fill(run, 'other', shape, at)
      if (type === 'string') run('append', element(shape, at).slice(-1000), '1')
    }
    this.#snapshot = Array.from(this.store.snapshot(), (chunk) => chunk.slice())
  }

  reset(): void {
    this.store.restore(this.#snapshot)
  }

  /** Applies a command, and returns the work that it reports, in ns. */
  apply(command: Uint8Array, allowance: Allowance = NO_LIMITS): number {
    const { result } = this
    result.clear()
    result.begin()
    result.allowance = allowance
    result.work = 0
    result.excess = null
    this.store.apply(command, 0, command.length, result)
    return result.work
  }

  /** Runs a command for at most this much work, and rolls it back. */
  rehearse(command: Uint8Array, work: number): void {
    this.apply(sequenceCommand([command]), { ...NO_LIMITS, work, reply: 0 })
  }

  /** Whether the last data command has a reply that is not an error. */
  get hasSucceeded(): boolean {
    const { all, length } = this.result
    return length > 1 && all[1] !== '-'.charCodeAt(0)
  }

  /** Encodes a call; null if the Redis port would refuse it before it reaches the store. */
  encode(definition: CommandDefinition, args: readonly string[], version: 2 | 3 = 2): Uint8Array | null {
    const call = new Arguments(definition.name, [definition.name, ...args].map(fromLatin1))
    if (!takes(definition, call.args.length)) return null
    try {
      const bound = definition.keys.bind(call, 0)
      return this.#stamped(dataCommand(definition.name, bound.keys, bound.args, version, bound.isWide))
    } catch (error) {
      if (error instanceof ReplyError) return null
      throw error
    }
  }

  /** Encodes a script that makes a call `times` times. */
  encodeLoop(definition: CommandDefinition, args: readonly string[], times: number): Uint8Array {
    const words = [...definition.name.split('|'), ...args, String(times)].map(fromLatin1)
    const script = { text: fromLatin1(LOOP), keys: [], args: words, database: 0, seed: 1, version: 2 } as const
    return this.#stamped(wideScript(scriptCommand({ ...script, isReadOnly: false })))
  }

  /** The seed is fixed, so that a call does not depend on those that were encoded before it. */
  #stamped(command: Uint8Array): Uint8Array {
    stampCommand(command, 0, command.length, () => NOW_MS, {
      seeds: new Seeds(1, 2),
      times: new UniqueTimes({ localUs: 0 }),
      format: LATEST_FORMAT,
    })
    return command
  }
}
