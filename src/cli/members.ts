import { MAX_MEMBER_ID, type Members } from '../consensus/node/requests.ts'
import { askAndPrint, askingFlags, whileItLives } from './http.ts'
import { aligned } from './output.ts'
import type { Given } from './settings.ts'
import { toggle, wrong } from './settings.ts'

const membersFlags = {
  ...askingFlags,
  force: toggle('change them even if fewer than a quorum of the new members are up'),
  json: toggle('print the answer of the replica to GET /members'),
} as const

export const members = {
  name: 'members',
  args: ['[add|remove|replace]', '[WHICH]', '[BY]'],
  usage: '[add HOST:PORT | remove ID | replace ID [HOST:PORT]] [options]',
  summary: 'Prints who takes part, or changes it: adds a replica, removes one, or replaces one in a single step.',
  flags: membersFlags,
  notes: [
    'HOST:PORT is where the members reach the new replica, which waits on an empty directory: because it was started',
    'with --join, or has lost its disk. Without it, `replace` takes whoever waits at the address of that member.',
    'The replica that is asked (--url) makes the change. A majority of the old members decides; then all members begin',
    'the next epoch. It takes as long as the new replica needs for the state. Ids are never used twice. A removed',
    'replica ends by itself, with exit code 5, when the others do not need it any more: do not stop it before.',
    'Exit codes: 0 done, 1 such a change cannot be, 2 wrong usage, 3 outcome unknown (`epaxos members` tells), or the',
    'output could not be written, 4 no replica reached, or refused (certainly not done).',
  ].join('\n'),
  examples: [
    ['epaxos members', 'the epoch, and each member: id, address, client URL, and whether it is up'],
    ['epaxos members add d:7100', 'a fourth member'],
    ['epaxos members replace 2', 'the replica that has lost its disk, and was started again by its command line'],
    ['epaxos members replace 2 d:7100', 'another machine in the place of that replica'],
    ['epaxos members remove 0 --url http://b:7000', 'asks another one than the one that goes'],
  ],
} as const

/** Resolves with the exit code. Rejects with an `EpaxosError` with code `configuration` if an argument is wrong. */
export async function runMembers(given: Given<typeof membersFlags>): Promise<number> {
  const { force } = given.settings
  const change = await changeOf(given.positionals)
  if (change === null && force) throw wrong('--force is for a change')
  const body = JSON.stringify({ ...change, ...(force && { force }) })
  const question =
    change === null ? (['GET', '/members'] as const) : (['POST', '/members', body, whileItLives] as const)
  return askAndPrint('members', given, question, membersTable)
}

/** What `POST /members` takes; null if nothing is to be changed. */
async function changeOf([kind, which, by]: readonly string[]): Promise<object | null> {
  if (kind === undefined) return null
  if (kind === 'add') {
    if (by !== undefined) throw wrong(`unexpected argument ${by}`)
    return { add: await addressOf(which) }
  }
  if (kind === 'remove') {
    if (by !== undefined) throw wrong(`unexpected argument ${by}`)
    return { remove: idOf(which) }
  }
  if (kind === 'replace') return { replace: idOf(which), ...(by !== undefined && { by: await addressOf(by) }) }
  throw wrong(`members takes add, remove or replace, not ${kind}`)
}

function idOf(text: string | undefined): number {
  if (text === undefined) throw wrong('the ID of a member is missing')
  const id = /^\d{1,10}$/.test(text) ? Number(text) : Number.NaN
  if (id <= MAX_MEMBER_ID) return id
  throw wrong(`the id of a member is a whole number from 0 to ${MAX_MEMBER_ID}, not ${text}`)
}

async function addressOf(text: string | undefined): Promise<string> {
  if (text === undefined) throw wrong('the address HOST:PORT of a new member is missing')
  // Loaded late: its limits are those of the messages between replicas, which no other command here needs.
  const { peerAddress } = await import('../consensus/node/identity/addresses.ts')
  return peerAddress(text)
}

/** The epoch, and one line for each member. */
function membersTable({ epoch, nextId, members, leaving, readOnly }: Members): string {
  const rows = members.map(({ id, address, client, up }) => [String(id), address, client || '-', up ? 'yes' : 'no'])
  return [
    `epoch ${epoch}, the next id is ${nextId}`,
    ...aligned([['id', 'address', 'client', 'up'], ...rows]),
    ...(readOnly ? ['the cluster takes no writes since its final backup: epaxos resume ends that'] : []),
    ...(leaving ? ['the replica that was asked is no member any more'] : []),
    '',
  ].join('\n')
}
