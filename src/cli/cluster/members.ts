import { setTimeout as pause } from 'node:timers/promises'
import { MAX_MEMBER_ID, type Members } from '../../consensus/node/base/requests.ts'
import { ErrorCode } from '../../core/base/errors.ts'
import { ask, clientFlags, jsonOf, refused, reported, requestAndPrint, targetOf, whileAlive } from '../base/http.ts'
import { aligned, Exit, printed } from '../base/output.ts'
import { printError } from '../base/print-error.ts'
import { configurationError, integer, type ParsedInput, toggle } from '../base/settings.ts'

const RETRY_MS = 1000

const membersFlags = {
  ...clientFlags,
  force: toggle('apply the change even if fewer than a quorum of the new members are up'),
  joinTimeoutMs: integer('MS', 'how long to wait for the new replica to become reachable', [0, 3_600_000], 120_000),
  json: toggle('print the JSON response of GET /members'),
} as const

export const members = {
  name: 'members',
  args: ['[add|remove|replace]', '[WHICH]', '[BY]'],
  usage: '[add HOST:PORT | remove MEMBER | replace MEMBER [HOST:PORT]] [options]',
  summary: 'Lists the members, or adds, removes or atomically replaces one.',
  flags: membersFlags,
  notes: [
    'MEMBER is the peer address or the id of a member.',
    'HOST:PORT is the peer address of the new replica. It must be waiting with an empty data directory, either',
    'because it was started with --join or because it lost its disk. Without HOST:PORT, `replace` uses the replica',
    "that is waiting at the old member's address.",
    'A replica of --url coordinates the change. A majority of the old members commits it, and all members then',
    'start the next epoch. The command returns once the new replica has received the state. Ids are never reused. A',
    'removed replica exits with code 5 once the others no longer need it: do not stop it earlier.',
    'Exit codes: 0 success, 1 invalid change, 2 usage error, 3 outcome unknown (check with `epaxos members`) or',
    'output not writable, 4 no replica reachable, or request refused (not applied).',
  ].join('\n'),
  examples: [
    ['epaxos members', 'the epoch, and each member: id, address, client URL, and whether it is up'],
    ['epaxos members add d:7100', 'add a member'],
    ['epaxos members replace 2', 'readmit a replica that lost its disk and was restarted with the same command line'],
    ['epaxos members replace 2 d:7100', 'replace a member with another machine'],
    ['epaxos members remove a:7100 --url http://b:7000', 'send the request to a member that stays'],
  ],
} as const

/** Resolves with the exit code. Rejects with an `EpaxosError` with code `configuration` if an argument is wrong. */
export async function runMembers(given: ParsedInput<typeof membersFlags>): Promise<number> {
  const { force, joinTimeoutMs } = given.settings
  const change = await changeOf(given.positionals)
  if (change === null && force) throw configurationError('--force requires add, remove or replace')
  if (change === null) return requestAndPrint('members', given, ['GET', '/members'], membersTable)
  const target = targetOf(given)
  const { kind, which, by } = change
  const request = (subject: string | number) =>
    reported(true, async () => {
      const body = JSON.stringify({ [kind]: subject, by, ...(force && { force }) })
      const deadlineMs = performance.now() + (kind === 'remove' ? 0 : joinTimeoutMs)
      let response = await ask(target, 'POST', '/members', body, whileAlive)
      for (let retries = 0; response.code === ErrorCode.unreachable && performance.now() < deadlineMs; retries++) {
        if (retries === 0) printError(`members: waiting for the new replica: ${response.message}`)
        await pause(RETRY_MS)
        response = await ask(target, 'POST', '/members', body, whileAlive)
      }
      if (response.status !== 200) return refused('members', response, true)
      printed(given.settings, jsonOf(target, response) as Members, membersTable)
      return Exit.done
    })
  if (kind === 'add' || typeof which === 'number') return request(which)
  return reported(false, async () => {
    const response = await ask(target, 'GET', '/members')
    if (response.status !== 200) return refused('members', response, false)
    // Ids are never reused, so a concurrent change cannot make this one affect another member.
    const member = (jsonOf(target, response) as Members).members.find(({ address }) => address === which)
    if (member !== undefined) return request(member.id)
    printError(`members: no member has the address ${which} (${ErrorCode.badChange})`)
    return Exit.failed
  })
}

/** Parses the arguments; null if no change was requested. */
async function changeOf([kind, which, by]: readonly string[]) {
  if (kind === undefined) return null
  if (kind !== 'add' && kind !== 'remove' && kind !== 'replace')
    throw configurationError(`invalid subcommand: must be add, remove or replace, got ${kind}`)
  if (kind !== 'replace' && by !== undefined) throw configurationError('too many arguments')
  return {
    kind,
    which: kind === 'add' || which?.includes(':') ? await addressOf(which) : idOf(which),
    by: by === undefined ? undefined : await addressOf(by),
  }
}

function idOf(text: string | undefined): number {
  if (text === undefined) throw configurationError('the address or ID of the member is missing')
  const id = /^\d{1,10}$/.test(text) ? Number(text) : Number.NaN
  if (id <= MAX_MEMBER_ID) return id
  throw configurationError(`invalid member: must be HOST:PORT or an integer from 0 to ${MAX_MEMBER_ID}, got ${text}`)
}

async function addressOf(text: string | undefined): Promise<string> {
  if (text === undefined) throw configurationError('the address HOST:PORT of a new member is missing')
  // Loaded lazily: it imports the limits of peer messages, which no other command here needs.
  const { peerAddress } = await import('../../consensus/node/base/addresses.ts')
  return peerAddress(text)
}

/** The epoch, and one line for each member. */
function membersTable({ epoch, nextId, members, leaving, readOnly }: Members): string {
  const rows = members.map(({ id, address, client, up }) => [String(id), address, client || '-', up ? 'yes' : 'no'])
  return [
    `epoch ${epoch}, the next id is ${nextId}`,
    ...aligned([['id', 'address', 'client', 'up'], ...rows]),
    ...(readOnly ? ['the cluster is read-only after a final backup; run `epaxos resume` to re-enable writes'] : []),
    ...(leaving ? ['the queried replica is no longer a member'] : []),
    '',
  ].join('\n')
}
