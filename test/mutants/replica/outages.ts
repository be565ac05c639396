import type { Mutant } from '../mutant.ts'

const [MEMBER, WRITES] = ['consensus/node/member', 'consensus/node/clients/writes']

function mutant(name: string, file: string, from: string, to = ''): Mutant {
  return {
    name,
    patches: [{ file, from, to }],
    detector: { by: 'test', file: 'simulator/failover/failover.slow.test.ts' },
  }
}

/** Defects by which an abandoned write returns (protocol.md §8, Outages). */
export const OUTAGES: readonly Mutant[] = [
  mutant('outage: a replica is ready before it has caught up', `${MEMBER}/member-parts.ts`, 'this.readiness.restart()'),
  mutant('outage: remote clients are awaited until their timeout', `${MEMBER}/cut-off.ts`, 'proposals.abandonRemote()'),
  mutant('outage: a PreAccept is resent after a cut', `${MEMBER}/cut-off.ts`, 'proposals.proposer.withdraw()'),
  mutant(
    'outage: a PreAccept is resent after a pause',
    `${MEMBER}/turns.ts`,
    'this.#member.proposals.proposer.withdraw()',
  ),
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
    `${MEMBER}/member.ts`,
    'if (core.peers.of(row).outageMs > 0) return',
  ),
  mutant(
    'outage: a PreAccept that waited in a link is accepted',
    'consensus/protocol/core.ts',
    'peer.outageMs > 0',
    'false',
  ),
]
