import type { Mutant } from '../mutant.ts'

/** Defects after which a replica holds memory that its budget does not count, or serves clients with cold code. */
export const RESOURCE_USE: readonly Mutant[] = [
  {
    name: 'resources: the probe of a paused socket retains its closed connection',
    patches: [{ file: 'server/redis/connection/connection.ts', from: '      this.#probeTimer?.cancel()\n', to: '' }],
    detector: { by: 'test', file: 'server/redis/limits/budget.slow.test.ts' },
  },
  {
    name: 'resources: a closed account retains its client',
    patches: [{ file: 'consensus/flow/memory-budget.ts', from: '    account.client = null\n', to: '' }],
    detector: { by: 'test', file: 'consensus/flow/memory-budget.test.ts' },
  },
  {
    name: 'resources: any number of identical logins wait for one check',
    patches: [{ file: 'server/auth/passwords.ts', from: 'running.duplicates >= room', to: 'false' }],
    detector: { by: 'test', file: 'server/auth/passwords.test.ts' },
  },
  {
    name: 'resources: a pending request retains its frame',
    patches: [
      {
        file: 'server/websocket/client-websockets.ts',
        from: '{ id, consistency, min, tokens, maxAgeMs }, response)',
        to: 'request, response)',
      },
    ],
    detector: { by: 'test', file: 'server/websocket/client-websockets.test.ts' },
  },
  {
    name: 'resources: a burst of requests needs no quantum',
    patches: [{ file: 'server/websocket/client-websockets.ts', from: 'bytes.length, requests)', to: 'bytes.length)' }],
    detector: { by: 'test', file: 'server/websocket/client-websockets.test.ts' },
  },
  {
    name: 'resources: a burst of requests never ends',
    patches: [{ file: 'consensus/flow/scheduler.ts', from: 'this.#iteration++', to: '' }],
    detector: { by: 'test', file: 'server/websocket/client-websockets.test.ts' },
  },
  {
    name: 'resources: the warm-up does not repeat a refused backup',
    patches: [{ file: 'cli/replica/warm-up.ts', from: '>= 500) await', to: '>= 600) await' }],
    detector: { by: 'test', file: 'cli/replica/warm-up.slow.test.ts' },
  },
]
