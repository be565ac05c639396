/**
 * Generates docs/errors.md, which lists every error code and exit code. The meanings come from the comments in the
 * source, and the remedies from this file; a code without a remedy is an error. `--check` compares instead of writing,
 * and exits with 1 if the file is stale. Needs `--import ./scripts/typescript.mjs`.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { ErrorCode } from '../src/core/base/errors.ts'
import { CommandExit, ERROR_MAPPINGS, ReplicaExit, UNKNOWN_STATUS } from '../src/server/outcomes.ts'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const target = join(root, 'docs/errors.md')

const OF_REQUEST = ['HTTP', 'exit code']
const ofRequest = (code) => [ERROR_MAPPINGS[code].status, ERROR_MAPPINGS[code].command]
const OF_PROCESS = ['exit code']
const ofProcess = (code) => [ERROR_MAPPINGS[code].replica]

const GROUPS = [
  {
    title: 'The request was not applied',
    text: `If a replica responds with one of these errors and a status other than ${UNKNOWN_STATUS}, the request was not
applied and is safe to retry. With status ${UNKNOWN_STATUS} (exit code ${CommandExit.unknown}), with a 502 from a proxy,
or with no response, it may have been applied.
The exit codes are those of \`put\`, \`get\`, \`del\`, \`incr\`, \`cas\` and \`members\`.`,
    columns: OF_REQUEST,
    figures: ofRequest,
    advice: {
      busy: 'Retry with backoff, as the client library does. If it persists, add CPU or reduce the load.',
      not_ready: 'Retry on another replica. `/readyz` and the message report what this one is waiting for.',
      clock: 'Retry on another replica. If it persists, synchronize the clocks of the hosts.',
      disk_full: 'Free space on the disk of this replica, or enlarge it. Another replica may accept the write.',
      memory_full: 'Delete data, let workers drain their queues, or raise `--memory-limit-bytes` on all replicas.',
      wrong_shard: 'Send the request to that [shard](shards.md), or use a Redis Cluster client.',
      read_only: 'Send the write to the cluster that replaces this one, or enable writes with `epaxos resume`.',
      closed: 'Retry on another replica.',
      unreachable: 'Check the URL or the address, and that the replica is running.',
      no_quorum:
        'Retry if another change has just ended. Otherwise start more members of the new membership, or use `--force`.',
      bad_change: 'Check the change against the output of `epaxos members`.',
      not_found: 'Nothing, if the key may be absent. Otherwise check the path.',
      changed: 'Read the key again, then retry with the new precondition.',
      held: 'Retry later, or use a longer timeout.',
      lost: 'Stop the work that the lock protects, then acquire it again.',
      released: 'Nothing: stop the work that the lock has protected.',
      feed_trimmed:
        'Rebuild what the consumer derives from the feed, or accept the loss and follow from `feed.start()`.',
      feed_replaced:
        'Reconcile what the consumer has done with the store, then follow from `feed.start()` or `feed.end()`.',
      wrong_type: 'Use a command for the type of the key, or another key. Store long numbers as strings.',
      command_failed: 'The message comes from the function. Fix the arguments or the function.',
      not_counter: 'Use `put` to set the key to a number, or another key.',
      bad_command: 'Fix the command as the message describes.',
      malformed: 'Fix the request as the message describes. Also check for a client and server version mismatch.',
      too_large: 'Send smaller requests: see [Limits](limits.md#sizes).',
      method_not_allowed: 'Use one of the methods in the `Allow` header.',
      forbidden: 'Add the origin of the web page to `--allowed-origins`, or give the user the required role.',
      unauthorized: 'Provide the secret: `--secret-file`, `EPAXOS_SECRET`, or `Authorization: Bearer …`.',
      foreign_cluster: 'Check the URLs. After a restore, create a new client, because the cluster has a new id.',
    },
  },
  {
    title: 'The request may have been applied',
    text: `The outcome is unknown, or the replica can no longer report it. A write in a session is idempotent: retry it
on any replica, and it is applied exactly once. Without a session, not even a read can determine the outcome: see
[unknown outcomes](consistency.md#unknown-outcomes).`,
    columns: OF_REQUEST,
    figures: () => [UNKNOWN_STATUS, CommandExit.unknown],
    advice: {
      aborted: 'Nothing if the outcome is `refused`. If it is `unknown`, the write may still be applied.',
      timeout: 'Retry with the same session and request number. Without a session, see above.',
      session_expired: 'Read the keys that the request would have changed, then continue with a new session.',
      result_gone: 'Do not retry: the request was applied. Read the key if you need the result.',
    },
  },
  {
    title: 'A replica exits or fails to start',
    text: `The last log line contains the code and the reason. An error that is not in this table causes exit code
${ReplicaExit.internal}, and a port that is already in use causes exit code ${ReplicaExit.configuration}.`,
    columns: OF_PROCESS,
    figures: ofProcess,
    advice: {
      configuration: 'Fix the flag, variable or file that the message names.',
      resources: 'Raise the limit that the message names (`ulimit -n`, `ulimit -v`).',
      unsupported_platform:
        'Follow the message; see [runtimes](embed.md#supported-runtimes). Without uWebSockets.js, use `--server node`.',
      locked: 'Stop the other process, or wait until it exits.',
      foreign_directory: 'Check `--data`. `epaxos inspect DIR` shows its replica, and the backup that it came from.',
      disk_full: 'Free space, then restart the replica.',
      storage: 'Repair the disk, then restart the replica. If its data is lost, replace the member.',
      corrupt: 'Replace the member: see [members.md](members.md#a-lost-disk).',
      refused_by_peers: 'Never start this copy again. Replace the member: see [members.md](members.md#a-lost-disk).',
      replay_mismatch:
        'Start the release and the Node version that last ran on this directory: see [Releases](releases.md).',
      outdated: 'Start the replica with the new binary: the cluster has been upgraded (`epaxos upgrade`).',
      unfinished_drain:
        'Check the queues that the log names for lost jobs. Raise `--drain-timeout-ms`, and keep a majority running.',
      foreign_cluster: 'Only a [follower](followers.md) exits with it. Check `--follow`, and start it again.',
      removed: 'Nothing. To reuse the host, empty the data directory and join as a new member.',
      contradiction:
        'Keep the directory and the log, and report a bug. ' +
        'Replace the member, or [recover the cluster](backup.md#replicas-have-diverged) if no majority is up.',
    },
  },
  {
    title: 'A backup or restore fails',
    text: `The exit codes are those of \`backup\` and \`restore\`.
If no replica provides a backup, the exit code is ${CommandExit.refused}.`,
    columns: OF_PROCESS,
    figures: ofProcess,
    advice: {
      exists: 'Choose another name, or an empty directory.',
      not_a_backup: 'Check the path.',
      wrong_format: 'Restore with the version of epaxos that wrote it.',
      corrupt: 'Copy the file again, or use another backup.',
      disk_full: 'Free space, then run the command again.',
      storage: 'Check the disk and the file permissions, then run the command again.',
    },
  },
  {
    title: 'A host misuses the core',
    text: 'Only `epaxos/core` throws this error. [Its page](core.md#errors) says what the other codes mean there.',
    columns: [],
    figures: () => [],
    advice: { misuse: 'Fix the call: see [the effects](core.md#effects).' },
  },
  {
    title: 'A test fails',
    text: 'Only `epaxos/testing` throws this error.',
    columns: [],
    figures: () => [],
    advice: { broken_rule: 'Fix the state machine: the message states the rule. See [Testing](testing.md).' },
  },
]

const INTRODUCTION = `# Errors

Every error has a stable code and a human-readable message. Whether a write was applied is reported by its outcome,
[refused or unknown](consistency.md#unknown-outcomes), not by the code. Over HTTP, the response body is
\`{"error":{"code":"…","message":"…"}}\`. A response without such a body comes from something other than a replica, such
as a proxy, and does not tell you whether a write was applied.

In JavaScript, compare errors by \`code\`. The entry points of \`epaxos\` share their error classes, but the packages
\`epaxos-core\` and \`epaxos-client\` each have their own, so \`instanceof\` fails across packages.

This page is generated by \`npm run generate\` from \`src/core/base/errors.ts\` and \`src/server/outcomes.ts\`.
`

const page = errorsPage()
if (!process.argv.includes('--check')) writeFileSync(target, page)
else if (readFileSync(target, 'utf8') !== page) {
  console.error('stale: docs/errors.md; run `npm run generate`')
  process.exitCode = 1
}

function errorsPage() {
  const meanings = commentsOf('src/core/base/errors.ts', 'ErrorCode')
  for (const [name, code] of Object.entries(ErrorCode)) {
    if (!GROUPS.some(({ advice }) => code in advice)) throw new Error(`scripts/errors-page.mjs does not name ${code}`)
    if (!meanings.has(name)) throw new Error(`src/core/base/errors.ts does not say what ${name} means`)
  }
  const meaningOf = new Map(Object.entries(ErrorCode).map(([name, code]) => [code, meanings.get(name)]))
  const groups = GROUPS.flatMap(({ title, text, columns, figures, advice }) => [
    `## ${title}\n\n${text}\n`,
    table(
      ['code', 'meaning', 'remedy', ...columns],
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

\`epaxos COMMAND --help\` ends with the exit codes of that command. For \`epaxos replica\`:

${rows('ReplicaExit', ReplicaExit)}
For \`put\`, \`get\`, \`del\`, \`incr\`, \`cas\` and \`members\`:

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
