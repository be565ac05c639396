import type { Mutant } from './mutant.ts'

const EXPIRIES = { by: 'test', file: 'consensus/node/clients/time/expiries.slow.test.ts' } as const
const LOCKS = { by: 'test', file: 'consensus/node/clients/time/locks.slow.test.ts' } as const

/** A replica that has the agreed time continues with its own clock, however long the others are down. */
const BY_ITSELF = {
  file: 'consensus/node/clients/time/agreed-time.ts',
  from: '    if (isInexact) return',
  to: '    if (isInexact && nowMs < 0) return',
}

/** Defects of key expiry, and of the agreed time. */
export const TTLS: readonly Mutant[] = [
  {
    name: 'an expiry does not compare the expiry time',
    patches: [
      {
        file: 'store/commands/keys/ttl-operations.ts',
        from:
          '  if (expiresAt === 0 || expiresAt !== readU64(bytes, keyEnd)) ' +
          'return writeOutcome(ResultOutcome.unmet, result)\n',
        to: '',
      },
    ],
    hunter: { by: 'test', file: 'store/commands/strings.test.ts' },
  },
  {
    name: 'a late command counts TTLs from its own time',
    patches: [
      {
        file: 'store/commands/keys/ttl-operations.ts',
        from: 'isAfter ? Math.max(sentMs, keyspace.records.stamp(entry)) : sentMs',
        to: 'sentMs',
      },
    ],
    hunter: { by: 'test', file: 'store/commands/strings.test.ts' },
  },
  {
    name: 'a command that meets an overdue key does not wait for its expiry',
    patches: [
      {
        file: 'consensus/node/clients/writes/batch-queue.ts',
        from: '    const first = this.#options.before?.(group) ?? null\n',
        to: '    const first = null as Uint8Array | null\n',
      },
    ],
    hunter: EXPIRIES,
  },
  {
    name: 'a read of an overdue key does not wait for its expiry',
    patches: [
      {
        file: 'consensus/node/clients/client-requests.ts',
        from: ' && to.expiries.before(group) === null\n',
        to: '\n',
      },
    ],
    hunter: EXPIRIES,
  },
  {
    name: 'each member expires every key that is due',
    patches: [
      {
        file: 'consensus/node/clients/time/expiries.ts',
        from: '      if (Math.min(lateMs, silentMs) < (i + 1) * GRACE_MS) return false\n',
        to: '      if (Math.min(lateMs, silentMs) < 0) return false\n',
      },
    ],
    hunter: EXPIRIES,
  },
  {
    name: 'no member expires the keys of a member that is up and expires nothing',
    patches: [
      {
        file: 'consensus/node/clients/time/expiries.ts',
        from: '      if (Math.min(lateMs, silentMs) < (i + 1) * GRACE_MS) return false\n',
        to: '      if (Math.min(lateMs, silentMs) < Number.POSITIVE_INFINITY) return false\n',
      },
    ],
    hunter: EXPIRIES,
  },
  {
    name: 'the time is that of the own machine',
    patches: [
      {
        file: 'consensus/node/clients/time/agreed-time.ts',
        from: '    return this.#reason === null ? Math.floor(nowMs + (this.#aheadMs as number)) : null\n',
        to: '    return Math.floor(this.#options.clock.wall())\n',
      },
    ],
    hunter: LOCKS,
  },
  {
    name: 'a replica whose monotonic clock has jumped lets keys expire',
    patches: [
      {
        file: 'consensus/node/clients/time/agreed-time.ts',
        from: '    return Math.min(timeMs, this.#confirmedMs + (this.#aheadMs as number) + TOLERANCE_MS)\n',
        to: '    return timeMs\n',
      },
    ],
    hunter: { by: 'test', file: 'consensus/node/clients/time/agreed-time.test.ts' },
  },
  {
    name: 'the time is known although it may be another one at another member',
    patches: [BY_ITSELF],
    hunter: { by: 'test', file: 'consensus/node/clients/time/clocks-apart.slow.test.ts' },
  },
  {
    name: 'locks by clocks that ran apart while a member was down',
    patches: [BY_ITSELF],
    hunter: { by: 'simulator', variant: 'clocks apart' },
  },
  {
    name: 'keys that expire half a second early',
    patches: [
      {
        file: 'consensus/node/clients/time/agreed-time.ts',
        from: '    return Math.min(timeMs, this.#confirmedMs + (this.#aheadMs as number) + TOLERANCE_MS)\n',
        to: '    return Math.min(timeMs, this.#confirmedMs + (this.#aheadMs as number) + TOLERANCE_MS) + 500\n',
      },
    ],
    hunter: { by: 'simulator', variant: 'strings' },
  },
  {
    name: 'a holder that was paused checks no clock before a timer runs',
    patches: [
      {
        file: 'client/lease.ts',
        from: '      checkExpiry()\n      return get.call(signal)\n',
        to: '      return get.call(signal)\n',
      },
    ],
    hunter: { by: 'test', file: 'client/locks.slow.test.ts' },
  },
  {
    name: 'the last client may acquire a lock before those that wait',
    patches: [
      {
        file: 'client/waiter.ts',
        from: 'if: [keys.holder, keys.last].map(',
        to: 'if: [keys.holder].map(',
      },
    ],
    hunter: { by: 'test', file: 'client/locks.slow.test.ts' },
  },
  {
    name: 'a handover waits for quorum reads',
    patches: [{ file: 'client/waiter.ts', from: "{ consistency: 'min' }", to: '{}' }],
    hunter: { by: 'test', file: 'client/handover.test.ts' },
  },
  {
    name: 'a waiter relies on a replica that lags behind its watch',
    patches: [{ file: 'client/waiter.ts', from: 'return onGone()', to: 'return' }],
    hunter: { by: 'test', file: 'client/handover.test.ts' },
  },
]
