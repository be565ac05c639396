import type { Members } from '../../consensus/node/base/requests.ts'
import { clusterVersionText } from '../../core/protocol/cluster-version.ts'
import { clientFlags, requestAndPrint, whileAlive } from '../base/http.ts'
import { type ParsedInput, toggle } from '../base/settings.ts'

const upgradeFlags = {
  ...clientFlags,
  force: toggle('upgrade even if members are down, or members or followers run the old binary; they need the new one'),
} as const

export const upgrade = {
  name: 'upgrade',
  args: [],
  summary: 'Finalizes a rolling upgrade: raises the cluster version once all replicas run the new binary.',
  flags: upgradeFlags,
  notes: [
    'First install the new binary and restart the replicas one at a time, waiting for each to become ready. Until',
    'you run this command, any replica can be rolled back to the old binary; afterwards none can. The cluster',
    'upgrades automatically one day after all replicas first ran the new binary, unless one has',
    '--upgrade-after never. Clients can keep writing throughout. After a skipped release, the cluster upgrades as',
    'soon as all replicas run the new binary, and serves no clients before that.',
    'Exit codes: 0 upgraded or already up to date, 1 a replica lacks the new binary, 2 usage error, 3 outcome',
    'unknown (retry), 4 no replica reachable, or request refused (not applied).',
  ].join('\n'),
  examples: [['epaxos upgrade', 'after the last restart']],
} as const

export function runUpgrade(given: ParsedInput<typeof upgradeFlags>): Promise<number> {
  const body = JSON.stringify({ upgrade: true, ...(given.settings.force && { force: true }) })
  const format = ({ epoch, clusterVersion }: Members) =>
    `The cluster has ${clusterVersionText(clusterVersion)}, in epoch ${epoch}.\n`
  return requestAndPrint('upgrade', given, ['POST', '/members', body, whileAlive], format)
}
