import { clientFlags } from '../base/http.ts'
import { duration, LOCK_TOKEN, text, toggle } from '../base/settings.ts'

export const watch = {
  name: 'watch',
  args: ['[PREFIX]'],
  summary: 'Streams changes to all keys, or to the keys that start with PREFIX.',
  flags: {
    ...clientFlags,
    present: toggle('print the existing keys first'),
    json: toggle('print one JSON object per change, in the format of GET /watch'),
  },
  notes: [
    'Each line has tab-separated fields: `put`, `delete` or `expired`, the key, and the value of a put. If the',
    'replica fails, the watch resumes on another one without missing changes. Replicas retain only recent changes:',
    'if the watch falls too far behind, it prints `missed`, followed by all existing keys.',
    'A collection or a paged string has its type in parentheses instead of a value.',
    'Exit codes: 0 stopped with Ctrl-C, 2 usage error, 4 no replica reachable, or request refused.',
  ].join('\n'),
  examples: [
    ['epaxos watch', 'every change, until Ctrl-C'],
    ['epaxos watch config/ --present --json', 'for a program that caches these keys'],
  ],
} as const

export const timers = {
  name: 'timers',
  args: ['[PREFIX]'],
  summary: 'Lists, retries or deletes the timers of JSON commands.',
  flags: {
    ...clientFlags,
    failed: toggle('list only the timers that have failed'),
    retry: toggle('run the failed timers again whose names start with PREFIX, and list them'),
    delete: text('NAME', 'remove the timer with exactly this name, pending or failed'),
    json: toggle('print one JSON object per timer, in the format of GET /timers'),
  },
  notes: [
    'Each line has tab-separated fields: the name, the time, the call, and `pending` or the error.',
    'Exit codes: 0 success, 1 nothing to retry or delete, 2 usage error, 3 outcome unknown (may have been applied),',
    '4 no replica reachable, or request refused.',
  ].join('\n'),
  examples: [
    ['epaxos timers --failed', 'which timers have failed, and why'],
    ['epaxos timers report/ --retry', 'after a release has fixed their command'],
    ['epaxos timers --delete report/7', 'give up on one'],
  ],
} as const

const lockFlags = {
  ...clientFlags,
  wait: duration('give up after this long; 0 fails immediately if the lock is held (default: no limit)', ['0s', '24d']),
  ttl: duration(
    'lock expiry if this machine dies (default 10s); with a shorter TTL, a replica failure may stop COMMAND',
    ['5s', '1d'],
  ),
} as const

/** Help text shared by `lock` and `elect`. */
const holding = {
  args: ['<NAME>', '<COMMAND...>'],
  usage: '<NAME> [options] -- <COMMAND...>',
  notes: [
    'The lock is renewed until COMMAND and all its descendants have exited, and is then released. If renewal fails',
    'for half of --ttl, for example because the cluster is unreachable, they receive SIGTERM, and SIGKILL before',
    'another client can acquire the lock. Ctrl-C and other signals are forwarded to them.',
    '',
    'If epaxos itself receives SIGKILL or SIGSTOP, its child lock-watchdog kills them in time. That does not cover',
    'processes that leave the session of COMMAND (setsid) or, on systems other than Linux, its process group',
    `(timeout). For those, use the fencing token that COMMAND receives in ${LOCK_TOKEN}: it increases with each`,
    'holder, so the protected resource should reject any token lower than the highest it has seen.',
    '',
    'COMMAND has no controlling terminal: it can read standard input, but cannot prompt for passwords on /dev/tty.',
    'Exit codes: that of COMMAND, or 128 + N if signal N terminated it; 2 usage error, 123 lock lost, 124 lock held',
    'by another client (--wait), 125 no replica reachable, or request refused, 126 COMMAND not executable, 127',
    'COMMAND not found.',
  ].join('\n'),
} as const

export const lock = {
  ...holding,
  name: 'lock',
  summary: 'Runs a command while holding the distributed lock NAME.',
  flags: {
    ...lockFlags,
    minHold: duration('hold the lock at least this long after COMMAND starts, even if COMMAND or epaxos exits sooner', [
      '0s',
      '24d',
    ]),
  },
  examples: [
    ['epaxos lock backup -- ./backup.sh --all', 'wait until no other backup is running'],
    ['epaxos lock nightly --wait 0 --min-hold 5m -- ./report.sh', 'from cron on every machine: only one runs it'],
  ],
} as const

export const elect = {
  ...holding,
  name: 'elect',
  summary: 'Runs a command on the elected leader only; another candidate takes over if it fails.',
  flags: {
    ...lockFlags,
    value: text('TEXT', 'value that `leaders()` in the client library reports, such as an address'),
  },
  examples: [['epaxos elect scheduler -- node scheduler.js', 'on every machine: one is active, the rest stand by']],
} as const

export const raiseTokens = {
  name: 'raise-tokens',
  args: ['<FLOOR>'],
  summary: 'Makes all new fencing tokens and election terms greater than FLOOR.',
  flags: clientFlags,
  notes: [
    '`epaxos import` copies no tokens. Run this before clients connect, with a FLOOR above every token that your',
    'resources have seen. It applies to all locks and elections, including future ones. It never lowers the floor.',
    'Exit codes: 0 success, 2 usage error, 3 outcome unknown (retry), 4 no replica reachable, or request refused.',
  ].join('\n'),
  examples: [['epaxos raise-tokens 1000000', 'the next holder of each lock gets at least 1000001']],
} as const

export const prompt = {
  name: 'prompt',
  summary: 'Opens an interactive prompt. `epaxos` without arguments does the same in a terminal.',
  flags: clientFlags,
  notes: [
    'Enter commands without `epaxos`, using shell quoting. Options given here apply to every command.',
    'History is saved in ~/.epaxos_history, except for lines that start with a space.',
  ].join('\n'),
  examples: [['epaxos prompt --url http://127.0.0.1:7002', 'connect to another replica']],
} as const
