import type { Members } from '../consensus/node/requests.ts'
import { clusterVersionText } from '../consensus/protocol/cluster-version.ts'
import { askAndPrint, askingFlags, whileItLives } from './http.ts'
import { type Given, toggle } from './settings.ts'

const upgradeFlags = {
  ...askingFlags,
  force: toggle('also if members are away or run the old version: they need the new one to come back'),
} as const

export const upgrade = {
  name: 'upgrade',
  args: [],
  summary: 'Lets the cluster use what the new version has, when all replicas run it.',
  flags: upgradeFlags,
  notes: [
    'First install the new version, and restart one replica after the other, each when the one before is ready. Until',
    'this command every replica can go back to the old version, and afterwards none. Without it, the same happens a',
    'day after the last restart, unless a replica has --upgrade-after never. Clients go on writing.',
    'Exit codes: 0 done, or there is nothing new, 1 a replica lacks the new version, 2 wrong usage, 3 outcome unknown:',
    'run it again, 4 no replica reached, or refused (certainly not done).',
  ].join('\n'),
  examples: [['epaxos upgrade', 'after the last restart']],
} as const

export function runUpgrade(given: Given<typeof upgradeFlags>): Promise<number> {
  const body = JSON.stringify({ upgrade: true, ...(given.settings.force && { force: true }) })
  const tell = ({ epoch, clusterVersion: level }: Members) =>
    `The cluster has ${clusterVersionText(level)}, in epoch ${epoch}.\n`
  return askAndPrint('upgrade', given, ['POST', '/members', body, whileItLives], tell)
}
