import type { Mutant } from '../mutant.ts'

const [MEMBER, WRITES] = ['consensus/node/member', 'consensus/node/clients/writes']

const FAILOVER_TEST = 'verify/simulator/failover/failover.slow.test.ts'
const RESENDING_TEST = 'verify/simulator/failover/resending-client.slow.test.ts'

function mutant(name: string, file: string, from: string, to = '', test = FAILOVER_TEST): Mutant {
  return { name, patches: [{ file, from, to }], detector: { by: 'test', file: test } }
}

/**
 * Defects by which an abandoned write returns, or a replica keeps clients that it cannot serve.
 */
export const OUTAGES: readonly Mutant[] = [
  mutant(
    'outage: a replica is ready before it has caught up',
    `${MEMBER}/outages.ts`,
    'this.#member.readiness.restart()',
  ),
  mutant(
    'outage: remote clients are awaited until their timeout',
    `${MEMBER}/outages.ts`,
    'proposals.abandonRemote(CUT_OFF)',
  ),
  mutant(
    'outage: a PreAccept is resent after a cut',
    `${MEMBER}/outages.ts`,
    'proposals.proposer.withdraw()\n    if',
    'if',
  ),
  mutant(
    'outage: a PreAccept is resent after a pause',
    `${MEMBER}/outages.ts`,
    'this.#begin()\n    proposals.proposer.withdraw()',
    'this.#begin()',
  ),
  mutant(
    'outage: execution does not wait for a probe after a short pause',
    'consensus/execution/executor.ts',
    'this.waitsForQuorum || this.closed',
    'this.closed',
    'consensus/node/member/pauses.slow.test.ts',
  ),
  mutant(
    'outage: a busy gap is no outage',
    `${MEMBER}/outages.ts`,
    'const isOutage = gapMs > OUTAGE_SILENCE_MS',
    'const isOutage = gapMs - member.options.clock.cpu() > OUTAGE_SILENCE_MS',
  ),
  mutant(
    'outage: the wall clock is ignored',
    `${MEMBER}/outages.ts`,
    'aheadMs > this.#aheadMs ? aheadMs - this.#aheadMs : 0',
    '0',
  ),
  mutant(
    'outage: a halted attempt gets no response',
    `${WRITES}/proposals.ts`,
    'this.#resends.defer(entry)',
    'continue',
    RESENDING_TEST,
  ),
  mutant(
    'outage: an interrupted command gets no reply',
    'server/redis/planning/group.ts',
    '>= OUTAGE_SILENCE_MS / 2',
    '< 0',
    RESENDING_TEST,
  ),
  mutant('outage: lag is no outage', `${MEMBER}/outages.ts`, 'this.#giveUpClients(LAGGING.text)'),
  mutant('outage: a free batch keeps its abandoned groups', `${WRITES}/proposer.ts`, 'this.#awaited(taken)', 'taken'),
  mutant(
    'outage: a held batch keeps its abandoned groups',
    `${WRITES}/conflicts/held-batches.ts`,
    'this.#options.awaited',
  ),
  mutant('outage: own copies keep their abandoned groups', `${WRITES}/conflicts/forwarder.ts`, '= awaitedPart', '='),
  mutant(
    'outage: a copy that became a no-op is proposed again',
    `${WRITES}/proposer.ts`,
    "queued.route === 'copies'",
    'false',
  ),
  mutant(
    'outage: a forwarded batch that waited in a link is proposed',
    `${MEMBER}/peer-input.ts`,
    'if (core.peers.of(row).outageMs > 0) return',
  ),
  mutant(
    'outage: a PreAccept that waited in a link is accepted',
    'core/protocol/core.ts',
    'peer.outageMs > 0',
    'false',
  ),
]
