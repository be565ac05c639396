import { createHash } from 'node:crypto'
import { type Allowance, NO_LIMITS } from '../../../src/consensus/execution/allowance.ts'
import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { ResultBuffer } from '../../../src/consensus/execution/result-buffer.ts'
import { FootprintBuilder } from '../../../src/core/engine/footprint.ts'
import type { ClusterVersion } from '../../../src/core/protocol/cluster-version.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { meter } from '../../../src/store/base/meter.ts'
import type { JsonCommands } from '../../../src/store/json/types.ts'
import type { Build } from './builds.ts'

/** What an {@link ObservedStore} needs of a build. These are the parts of the working tree. */
export const OWN_PARTS = { KeyValueStore, ResultBuffer, FootprintBuilder, meter }

export type Parts = typeof OWN_PARTS

export function partsOf(build: Build): Promise<Parts> {
  return build.loadSources(
    'embedded/key-value-store.ts',
    'consensus/execution/result-buffer.ts',
    'core/engine/footprint.ts',
    'store/base/meter.ts',
  )
}

const JSON_COMMANDS: JsonCommands = {
  replace: {
    keys: (key: string) => [key],
    run: ([old]: unknown[], _: string, value: unknown) => ({ values: [value], result: old }),
  },
}

const AMPLE: Allowance = { ...NO_LIMITS, work: 20_000_000, memory: 128 << 20, reply: 8 << 20 }

/** A command runs under these in turn, until it stays within one. So it takes effect at most once. */
const ALLOWANCES = [{ reply: 0 }, { work: 4000 }, { memory: 3000 }, { growth: 0 }, {}].map((limits) => ({
  ...AMPLE,
  ...limits,
}))

/** The store of one build, which shows everything about a command that replicas must agree on. */
export class ObservedStore {
  readonly store: KeyValueStore<JsonCommands>
  readonly #parts: Parts
  readonly #result: ResultBuffer
  #nowMs = 1_700_000_000_000

  constructor(parts: Parts, version: ClusterVersion, commands = JSON_COMMANDS) {
    this.#parts = parts
    this.#result = new parts.ResultBuffer()
    this.store = new parts.KeyValueStore({ commands }, () => 0.5)
    this.store.versioning.useVersion(version)
    // The clock advances with each stamp, so the only member of a cluster would stamp no microseconds.
    ;(this.store as StateMachine).keyspace?.setPosition?.(1, 3)
  }

  /** Returns the footprint of a command, or its refusal. */
  footprintOf(command: Uint8Array): string {
    const keys = new this.#parts.FootprintBuilder()
    try {
      this.store.footprint(command, 0, command.length, keys)
      return `footprint ${shortened(keys.take().join())}`
    } catch (error) {
      return `refused with ${(error as { code?: string }).code}: ${(error as Error).message}`
    }
  }

  /**
   * Applies a copy of a command, and returns what it has done, line by line. The command need not have a footprint: a
   * faulty replica may propose anything.
   */
  run(given: Uint8Array): string[] {
    const { store } = this
    const result = this.#result
    const command = new Uint8Array(given)
    const { length } = command
    store.stamp(command, 0, length, () => ++this.#nowMs)
    const expiries = store.expiries.before(command, 0, length, Number.MAX_SAFE_INTEGER)
    const lines = [
      this.footprintOf(command),
      `expiries ${expiries.length}, strings ${store.resultBytes(command, 0, length)}`,
    ]
    for (const allowance of ALLOWANCES) {
      result.clear()
      result.begin()
      Object.assign(result, { allowance, work: 0, excess: null })
      store.apply(command, 0, length, result)
      const { work, excess, isHalted } = result
      lines.push(
        `result ${shortened(Buffer.from(result.copy()).toString('latin1'))}, halted ${isHalted}`,
        `work ${work}, memory ${this.#parts.meter.peakMemory}, excess ${excess?.resource} ${excess?.needed}`,
        `data ${store.liveBytes}, hash ${store.stateHash()}`,
      )
      if (excess === null) break
    }
    return lines
  }
}

function shortened(text: string): string {
  return text.length <= 200 ? text : `${text.slice(0, 200)}… ${createHash('sha1').update(text, 'latin1').digest('hex')}`
}
