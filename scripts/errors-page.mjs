/**
 * Writes docs/errors.md: every error code and every exit code. Meanings are the comments in the source, figures its
 * values; what to do stands here. `--check` compares instead of writing, and exits with 1 if the page is stale. A code
 * without advice is an error. Needs `--import ./scripts/typescript.mjs`.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { ErrorCode } from '../src/consensus/errors.ts'
import { CommandExit, ERROR_MAPPINGS, ReplicaExit, UNKNOWN_STATUS } from '../src/server/outcomes.ts'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const target = join(root, 'docs/errors.md')

const OF_REQUEST = ['HTTP', 'exit code']
const ofRequest = (code) => [ERROR_MAPPINGS[code].status, ERROR_MAPPINGS[code].command]
const OF_PROCESS = ['exit code']
const ofProcess = (code) => [ERROR_MAPPINGS[code].replica]

const GROUPS = [
  {
    title: 'The request was not done',
    text: `With status ${UNKNOWN_STATUS} (exit code ${CommandExit.unknown}), or without an answer, it may be done.
With any other answer of a replica it was not, and it is safe to send it again. A 502 of a proxy says nothing.
The exit code is that of \`put\`, \`get\`, \`del\`, \`incr\`, \`cas\` and \`members\`.`,
    columns: OF_REQUEST,
    figures: ofRequest,
    advice: {
      busy: 'Wait a little, then send it again. The client library does so. If it lasts, add CPU or send less.',
      not_ready: 'Send it to another replica. `/readyz` and the message say what this one waits for.',
      clock: 'Send it to another replica. If it lasts, correct the clocks of the machines.',
      disk_full: 'Free space on the disk of this replica, or make it larger. Another replica may take the update.',
      read_only: 'Send it to the cluster that takes the place of this one. `epaxos resume` ends it here.',
      closed: 'Send it to another replica.',
      unreachable: 'Check the URL or the address, and that the replica runs.',
      no_quorum: 'Start more of the members that would be left, or change the members with `--force`.',
      bad_change: 'Compare the change with `epaxos members`.',
      not_found: 'Nothing, if the key may be absent. Otherwise check the path.',
      changed: 'Read the key again, and decide anew.',
      held: 'Try again later, or wait for longer.',
      lost: 'Stop what needs the lock. Then wait for it again.',
      wrong_type: 'Use a command for the type that the key has, or another key.',
      command_failed: 'The message is that of the function. Call it with other arguments, or correct it.',
      not_counter: 'Use `put` to set the key to a number, or another key.',
      bad_command: 'Correct the command: the message says what is wrong.',
      malformed: 'Correct the request: the message says what is wrong. Both sides may also have different versions.',
      too_large: 'Send less at once: see the limits in [configuration.md](configuration.md#limits).',
      method_not_allowed: 'Use one of the methods in the header `Allow`.',
      forbidden: 'Add the origin of the page to `--allowed-origins`.',
      unauthorized: 'Give the secret: `--secret-file`, `EPAXOS_SECRET`, or `Authorization: Bearer …`.',
      foreign_cluster: 'Check the URLs. After a restore, make a new client: the cluster is a new one.',
    },
  },
  {
    title: 'The request may have been done',
    text: `The replica does not know, or cannot say any more. A write of a session can be sent again at any replica, and
is done once. Without a session not even a read settles it: see [lost answers](consistency.md#unknown-outcomes).`,
    columns: OF_REQUEST,
    figures: () => [UNKNOWN_STATUS, CommandExit.unknown],
    advice: {
      timeout: 'Send it again with the same session and request number. Without a session, see above.',
      session_expired: 'Read what the request would have changed. Then go on with a new session.',
      result_gone: 'Do not send it again: it was done. Read the key if you need the result.',
    },
  },
  {
    title: 'A replica ends, or does not start',
    text: `The last line of its log has the code and the reason. An error without a code of this table ends it with
${ReplicaExit.internal}; a port that is taken, with ${ReplicaExit.configuration}.`,
    columns: OF_PROCESS,
    figures: ofProcess,
    advice: {
      configuration: 'Correct the flag, variable or file that the message names.',
      resources: 'Raise the limit that the message names (`ulimit -n`, `ulimit -v`).',
      unsupported_platform:
        'Use a platform that has the binary. If it is uWebSockets.js, install it, or use `--server node`.',
      locked: 'Stop the other process, or wait until it has ended.',
      foreign_directory: 'Check `--data`. `epaxos inspect DIR` says whose directory it is.',
      disk_full: 'Free space, then start the replica again.',
      storage: 'Repair the disk, then start the replica again. If its data is gone, replace the member.',
      corrupt: 'Replace the member: see [members.md](members.md#a-lost-disk).',
      refused_by_peers: 'Never start this copy again. Replace the member: see [members.md](members.md#a-lost-disk).',
      outdated: 'Start the new version there: the cluster uses what it has (`epaxos upgrade`).',
      removed: 'Nothing. To use the machine again, empty the directory and join.',
      contradiction:
        'Keep the directory and the log, and report it. ' +
        'Replace the member, or [recover the cluster](backup.md#replicas-have-diverged) if no majority runs.',
    },
  },
  {
    title: 'A backup cannot be made or restored',
    text: `The exit code is that of \`backup\` and \`restore\`; ${CommandExit.refused} if no replica gives a backup.`,
    columns: OF_PROCESS,
    figures: ofProcess,
    advice: {
      exists: 'Choose another name, or an empty directory.',
      not_a_backup: 'Check the path.',
      wrong_format: 'Restore with the version of epaxos that wrote it.',
      corrupt: 'Copy the file again, or use another backup.',
      disk_full: 'Free space, then run the command again.',
      storage: 'Check the disk and the rights of the user, then run the command again.',
    },
  },
]

const INTRODUCTION = `# Errors

Every error has a stable code and a message for people. Whether a write was done is in the outcome, not in the code:
[refused or unknown](consistency.md#unknown-outcomes). Over HTTP the body is \`{"error":{"code":"…","message":"…"}}\`. An answer
without such a body does not come from a replica, but for instance from a proxy, and does not say whether a write was
done.

This page is generated by \`npm run generate\` from \`src/consensus/errors.ts\` and \`src/server/outcomes.ts\`.
`

const page = errorsPage()
if (!process.argv.includes('--check')) writeFileSync(target, page)
else if (readFileSync(target, 'utf8') !== page) {
  console.error('stale: docs/errors.md; run `npm run generate`')
  process.exitCode = 1
}

function errorsPage() {
  const meanings = commentsOf('src/consensus/errors.ts', 'ErrorCode')
  for (const [name, code] of Object.entries(ErrorCode)) {
    if (!GROUPS.some(({ advice }) => code in advice)) throw new Error(`scripts/errors-page.mjs does not name ${code}`)
    if (!meanings.has(name)) throw new Error(`src/consensus/errors.ts does not say what ${name} means`)
  }
  const meaningOf = new Map(Object.entries(ErrorCode).map(([name, code]) => [code, meanings.get(name)]))
  const groups = GROUPS.flatMap(({ title, text, columns, figures, advice }) => [
    `## ${title}\n\n${text}\n`,
    table(
      ['code', 'meaning', 'what to do', ...columns],
      Object.entries(advice).map(([code, todo]) => [`\`${code}\``, meaningOf.get(code), todo, ...figures(code)]),
    ),
  ])
  return [INTRODUCTION, ...groups, exitCodes()].join('\n')
}

function exitCodes() {
  const rows = (name, codes) => {
    const comments = commentsOf('src/server/outcomes.ts', name)
    return table(
      ['exit code', 'meaning'],
      Object.entries(codes).map(([key, code]) => [code, comments.get(key)]),
    )
  }
  return `## Exit codes

\`epaxos COMMAND --help\` ends with the exit codes of that command. Of \`epaxos replica\`:

${rows('ReplicaExit', ReplicaExit)}
Of \`put\`, \`get\`, \`del\`, \`incr\`, \`cas\` and \`members\`:

${rows('CommandExit', CommandExit)}`
}

function table(titles, rows) {
  const lines = [titles, titles.map(() => '---'), ...rows]
  return lines.map((cells) => `| ${cells.join(' | ')} |\n`).join('')
}

/** @returns {Map<string, string>} the comment on each property of a constant, in one line */
function commentsOf(file, constant) {
  const [, body] = readFileSync(join(root, file), 'utf8').split(`export const ${constant} = {`)
  const comments = body.split('\n} as const')[0].matchAll(/\/\*\*([^/]*)\*\/\s*(\w+):/g)
  return new Map([...comments].map(([, text, name]) => [name, text.replaceAll(/\s*\n\s*\*?\s*/g, ' ').trim()]))
}
