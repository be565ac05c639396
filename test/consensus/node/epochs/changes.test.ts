import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { whyUnchangeable } from '../../../../src/consensus/node/epochs/changes.ts'
import type { ClusterView } from '../../../../src/consensus/node/epochs/cluster-view.ts'
import { initialMembership } from '../../../../src/core/protocol/membership.ts'

const test = suite('the addresses that rule out a membership change')

function reasonFor(configured: string, reported: string): string | null {
  const cluster = { reportOf: () => ({ address: reported }), isDurable: () => true } as unknown as ClusterView
  return whyUnchangeable(initialMembership([configured]), cluster)
}

test('the reason names a wildcard, or both addresses', () => {
  assert.is(reasonFor('a:1', 'a:1'), null)
  assert.match(`${reasonFor('a:1', 'b:1')}`, 'replica 0 reports the address b:1, but is configured here as a:1: ')
  assert.match(`${reasonFor('0.0.0.0:1', '0.0.0.0:1')}`, 'replica 0 has the wildcard address 0.0.0.0:1: restart')
  assert.match(`${reasonFor('a:1', '[::]:1')}`, 'replica 0 has the wildcard address [::]:1: restart')
})

test.run()
