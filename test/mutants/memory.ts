import type { Mutant } from './mutant.ts'

const RESERVATIONS = 'consensus/node/clients/writes/memory-limit.ts'
const hunter = { by: 'test', file: 'consensus/node/clients/writes/reservations.test.ts' } as const

/** Defects in the enforcement of the memory limit. */
export const MEMORY: readonly Mutant[] = [
  {
    name: 'memory: groups in flight reserve nothing',
    patches: [{ file: RESERVATIONS, from: 'freeBytes - this.#members * this.#reservedBytes', to: 'freeBytes' }],
    hunter,
  },
  {
    name: 'memory: each member grants all of the free room',
    patches: [{ file: RESERVATIONS, from: 'Math.max(freeBytes, 0) / parts', to: 'Math.max(freeBytes, 0)' }],
    hunter,
  },
  {
    name: 'memory: a client may borrow from the reserve again and again',
    patches: [{ file: RESERVATIONS, from: 'CREDIT * reserveBytes - owedBytes', to: 'CREDIT * reserveBytes' }],
    hunter,
  },
  {
    name: 'memory: small writes overtake a large one that waits for room',
    patches: [{ file: RESERVATIONS, from: 'this.#isAwaited = true', to: '' }],
    hunter,
  },
  {
    name: 'memory: the limits of the other members are ignored',
    patches: [
      {
        file: 'consensus/protocol/heartbeat.ts',
        from: 'context.options.memoryLimits?.onPeerLimit(from, message.memoryLimit)',
        to: '',
      },
    ],
    hunter: { by: 'test', file: 'server/redis/limits/memory-limit.slow.test.ts' },
  },
]
