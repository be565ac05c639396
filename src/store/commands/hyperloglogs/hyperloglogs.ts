import type { CommandContext } from '../handler/command-context.ts'
import { replaceValue } from '../handler/counters.ts'
import type { Declarations } from '../handler/definition.ts'
import { reads, stores, writes } from '../handler/key-specs.ts'
import { findString, valueAt } from '../handler/values.ts'
import { Sketch } from './sketch.ts'

/** The commands on HyperLogLogs, which are strings in the format of Redis. A changed key keeps its TTL. */
export const HYPERLOGLOGS: Declarations = {
  pfadd: {
    spec: [-2, writes(1), 'write denyoom fast'],
    help: ['key [element …]', 'Adds elements to a HyperLogLog.'],
    event: 'pfadd',
    run: add,
  },
  // Redis caches the count in the value. Here that would turn a read into a write, which must go through the log.
  pfcount: {
    spec: [-2, reads(1, -1), 'readonly'],
    help: ['key [key …]', 'Estimates the number of distinct elements in the union of HyperLogLogs.'],
    run: (context) => context.out.integer(unionOf(context).count()),
  },
  pfmerge: {
    spec: [-2, { ...stores(1, -1), min: 1 }, 'write denyoom'],
    help: ['key [key …]', 'Merges HyperLogLogs into the first one.'],
    event: 'pfadd',
    countsHitsIf: () => true,
    run: (context) => {
      context.putString(context.keys[0] as Uint8Array, unionOf(context).encode())
      context.out.ok()
    },
  },
}

function add(context: CommandContext): void {
  const key = findString(context)
  const sketch = new Sketch()
  if (key.entry >= 0) sketch.merge(valueAt(context, key).subarray())
  let isChanged = key.entry < 0
  for (const element of context.args) if (sketch.add(element)) isChanged = true
  if (isChanged) replaceValue(context.keyspace, key, sketch.encode())
  context.out.integer(isChanged ? 1 : 0)
}

/** Merges all keys of the command. A missing key counts as empty. */
function unionOf(context: CommandContext): Sketch {
  const union = new Sketch()
  for (const key of context.keys) {
    const value = context.string(key)
    if (value !== null) union.merge(value.subarray())
  }
  return union
}
