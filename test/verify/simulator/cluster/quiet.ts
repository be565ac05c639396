import { SESSION_LIMITS } from '../../../../src/consensus/execution/sweep.ts'
import { SESSION_TTL_MS, UPGRADE_AFTER_MS } from '../../../../src/consensus/node/base/requests.ts'
import { CONGESTED_BYTES } from '../../../../src/consensus/node/member/peer-frames.ts'
import { MAX_BACKPRESSURE_BYTES } from '../../../../src/consensus/transport/transport.ts'
import { LARGE_BATCH_BYTES } from '../../../../src/core/protocol/messages.ts'
import { quorums } from '../../../../src/core/protocol/quorums.ts'
import { MAX_SLOTS_AHEAD } from '../../../../src/core/protocol/ranges.ts'
import { DEFAULT_TIMING } from '../../../../src/core/protocol/timing.ts'
import type { ChangeOptions } from '../operations/changes.ts'
import type { Options } from '../options.ts'

/** The options that a test may override. */
export interface QuietOverrides extends Partial<ChangeOptions> {
  readonly requestTimeoutMs?: number
  readonly sessionTtlMs?: number
  /** See `EpochRunnerOptions`. */
  readonly upgradeAfterMs?: number
  /** See `UpgradeOptions`. */
  readonly never?: number
  readonly fromFormat?: number
  /** The rate of background checkpoints. A low rate simulates a large state. */
  readonly bytesPerMs?: number
  readonly shares?: Options['shares']
  /** See `CheckpointLimits.longFactor`. */
  readonly longFactor?: number
}

/**
 * Returns options for the list machine on a reliable network and typical disks, with no faults but those of the test.
 */
export function quietOptions(replicas: number, quiet: QuietOverrides = {}): Options {
  const { requestTimeoutMs = 2000, sessionTtlMs = SESSION_TTL_MS, bytesPerMs = 250 } = quiet
  const { upgradeAfterMs = UPGRADE_AFTER_MS, never = -1, fromFormat, shares, longFactor = 4, ...changes } = quiet
  const ids = Array.from({ length: replicas }, (_, id) => id)
  return {
    seed: 1,
    replicas,
    fastCrashes: quorums(replicas).fastCrashes,
    machine: 'list',
    durationMs: 0,
    timing: DEFAULT_TIMING,
    requestTimeoutMs,
    turnMs: 0.1,
    workPerTurn: 1 << 30,
    window: 16,
    slotsAhead: MAX_SLOTS_AHEAD,
    thrifty: null,
    sessions: SESSION_LIMITS,
    sessionTtlMs,
    ...(shares !== undefined && { shares }),
    clients: {
      count: 4,
      withSession: 4,
      window: 1,
      thinkMs: 40,
      operations: Number.POSITIVE_INFINITY,
      timeoutMs: 2500,
      hedge: 0,
      expire: 0,
      opens: false,
    },
    keys: { pools: [1, 1, 1], hot: 0, reads: 0.4, transactions: 0, rotateMs: 1e9 },
    upgrades: { everyMs: Number.POSITIVE_INFINITY, afterMs: upgradeAfterMs, never, fromFormat },
    changes: { backlogLimitBytes: 0, rounds: 0, readMs: 0, readingMs: 0, ...changes },
    network: {
      distanceMs: 0.3,
      farMs: 0,
      jitterMs: 1,
      loss: 0,
      duplicate: 0,
      ordered: true,
      split: false,
      deaf: 0,
      lostCommit: 0,
      lostOk: 0,
      bytesPerMs: 0,
      congestedBytes: CONGESTED_BYTES,
      largeBytes: LARGE_BATCH_BYTES,
      mostBufferedBytes: MAX_BACKPRESSURE_BYTES,
    },
    disk: { minMs: 0.2, maxMs: 1.2, keeps: true },
    checkpoints: {
      minBytes: 4000,
      minInstances: 40,
      sliceBytes: 1000,
      sliceMs: 3,
      retainedBytes: 1 << 20,
      longFactor,
      bytesPerMs,
    },
    space: { nearlyFullBytes: 50_000, fullBytes: 20_000 },
    clockRates: ids.map(() => 1),
    faults: [],
    backups: [],
    firstStarts: ids.map(() => 0),
    survivors: ids,
  }
}
