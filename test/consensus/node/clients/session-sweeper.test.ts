import * as assert from 'uvu/assert'
import type { SessionRegistry } from '../../../../src/consensus/execution/sessions.ts'
import { SESSION_LIMITS, type SessionKind } from '../../../../src/consensus/execution/sweep.ts'
import { Sweeper } from '../../../../src/consensus/node/clients/session-sweeper.ts'
import { WriteLimits } from '../../../../src/consensus/node/limits/write-limits.ts'
import { MIN_CLUSTER_VERSION } from '../../../../src/core/protocol/cluster-version.ts'
import { suite } from '../../../support/suite.ts'

const test = suite('sweeps of the sessions')

test('a registry that is full right after a sweep is swept again at once, and then after a pause', () => {
  const responses: (() => void)[] = []
  const empty = { bytes: 0, numbers: 0, sessions: 0, tombstones: 0 }
  let kept = empty
  const keptBy = (kind: SessionKind) => (kind === 'chosen' ? kept : empty)
  const sessions = { generation: 0, ticks: 0, size: 0, limits: SESSION_LIMITS, keptBy }
  const sweeper = new Sweeper({
    sessions: sessions as unknown as SessionRegistry,
    options: {
      identity: { members: { epoch: 0, isReadOnly: false, clusterVersion: MIN_CLUSTER_VERSION } },
      shares: { sessionBytes: Number.POSITIVE_INFINITY },
      sessionTtlMs: 1e9,
    },
    notReady: null,
    core: { id: 0 },
    limits: new WriteLimits(sessions as unknown as SessionRegistry, false),
    proposals: { submitAlone: (_, respond) => void responses.push(respond as () => void) },
  })
  const swept = (bytes: number, nowMs: number): number => {
    for (const response of responses.splice(0)) response()
    sessions.generation++
    kept = { ...empty, bytes }
    sweeper.poll(nowMs)
    return responses.length
  }
  sweeper.poll(1)
  assert.is(swept(0, 10), 0)
  const full = 0.8 * SESSION_LIMITS.bytes
  assert.is(swept(full, 20), 1, 'what executed in the same turn has filled it')
  assert.is(swept(full, 30), 0, 'sweeps make no room')
  sweeper.poll(6000)
  assert.is(responses.length, 1)
})

test.run()
