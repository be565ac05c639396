import type { StateMachine } from '../../../src/consensus/execution/machine.ts'
import { keyspaceWith } from './capabilities.ts'

/**
 * A state machine that counts `w` commands. The other commands read the count and misbehave: `h` halts its group, `t`
 * throws, and `s` throws when it is timestamped. Among the queries, `p` throws on arrival, `l` later, before it is
 * evaluated, and `q` during evaluation.
 */
export function faultyReads(): StateMachine {
  let count = 0
  const fail = () => {
    throw new TypeError('there is no such account')
  }
  const letterAt = (bytes: Uint8Array, start: number) => String.fromCharCode(bytes[start] as number)
  return {
    footprint(bytes, start, _, keys) {
      if (letterAt(bytes, start) === 'w') keys.write(Uint8Array.of(1))
      else keys.read(Uint8Array.of(1))
    },
    timestamps: {
      expiries: null,
      stamp(bytes, start) {
        if (letterAt(bytes, start) === 's') fail()
      },
    },
    apply(bytes, start, _, result) {
      const letter = letterAt(bytes, start)
      if (letter === 'w') count++
      result.u8(count)
      if (letter === 'h') result.halt()
      if (letter === 't') fail()
    },
    keyspace: keyspaceWith({
      queries: {
        has: (bytes, start) => 'plq'.includes(letterAt(bytes, start)),
        prepare(bytes, start) {
          const letter = letterAt(bytes, start)
          if (letter === 'p') fail()
          return letter === 'l' ? { [Symbol.iterator]: fail } : null
        },
        evaluate: fail,
      },
    }),
    watches: { changed: null, order: () => null, each: fail, hides: () => false },
    snapshot: () => [Uint8Array.of(count)],
    restore(chunks) {
      for (const chunk of chunks) count = chunk[0] as number
    },
  }
}
