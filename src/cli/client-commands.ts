import { askingFlags } from './http.ts'
import { duration, LOCK_TOKEN, text, toggle } from './settings.ts'

export const watch = {
  name: 'watch',
  args: ['[PREFIX]'],
  summary: 'Prints each change of a key at once: of all, or of those that begin with PREFIX.',
  flags: {
    ...askingFlags,
    present: toggle('begin with the keys that are there'),
    json: toggle('print a JSON object per change, as GET /watch has them'),
  },
  notes: [
    'A line is `put`, `delete` or `expired`, the key, and the value of a put, separated by tabs. If the replica',
    'fails, it goes on at another one, and misses nothing. After `missed` all keys follow that are there: a replica',
    'knows only the last changes.',
    'Exit codes: 0 ended by Ctrl-C, 2 wrong usage, 4 no replica reached, or refused.',
  ].join('\n'),
  examples: [
    ['epaxos watch', 'every change, until Ctrl-C'],
    ['epaxos watch config/ --present --json', 'for a program that keeps a copy of some keys'],
  ],
} as const

const lockFlags = {
  ...askingFlags,
  wait: duration('give up after this time; 0 for not waiting at all; without it there is no limit', ['0s', '24d']),
  ttl: duration(
    'how long others wait at most if this machine dies (default 10s; with less, the loss of a replica may end COMMAND)',
    ['5s', '1d'],
  ),
} as const

/** What the help says about both `lock` and `elect`. */
const holding = {
  args: ['<NAME>', '<COMMAND...>'],
  usage: '<NAME> [options] -- <COMMAND...>',
  notes: [
    'The lock is renewed until COMMAND and all that it has started have ended, and is then given back. If it is',
    'not renewed for half of --ttl, as when the cluster is gone, they get SIGTERM, and SIGKILL before others can',
    'have the lock. Ctrl-C and other signals are passed on to them.',
    '',
    'After `kill -9` of epaxos itself, or SIGSTOP, COMMAND RUNS ON while others get the lock; so does what has left',
    'its session (setsid), or, on other systems than Linux, its process group (timeout). Where that would do harm,',
    `compare ${LOCK_TOKEN}, which COMMAND finds in its environment: a number that is greater for each holder.`,
    'Refuse a smaller one than you have seen.',
    '',
    'COMMAND has no terminal of its own: it can read what is typed, but not ask for passwords at /dev/tty.',
    'Exit codes: that of COMMAND, or 128 and the number of the signal that has ended it; 2 wrong usage, 123 the lock',
    'was lost, 124 others have it (--wait), 125 no replica reached, or refused, 126 COMMAND cannot be run, 127 there',
    'is none.',
  ].join('\n'),
} as const

export const lock = {
  ...holding,
  name: 'lock',
  summary: 'Runs a command while nobody else in the cluster has the lock NAME.',
  flags: {
    ...lockFlags,
    minHold: duration(
      'keep the lock for at least this time from the start of COMMAND, even if COMMAND or epaxos ends sooner',
      ['0s', '24d'],
    ),
  },
  examples: [
    ['epaxos lock backup -- ./backup.sh --all', 'waits until nobody else makes a backup'],
    ['epaxos lock nightly --wait 0 --min-hold 5m -- ./report.sh', 'by cron on each machine: one of them runs it'],
  ],
} as const

export const elect = {
  ...holding,
  name: 'elect',
  summary: 'Runs a command on one machine at a time: on the next one if that fails.',
  flags: { ...lockFlags, value: text('TEXT', 'what `leaders()` of the library says of this machine, as its address') },
  examples: [['epaxos elect scheduler -- node scheduler.js', 'on each machine: one works, and the others wait']],
} as const

export const raiseTokens = {
  name: 'raise-tokens',
  args: ['<FLOOR>'],
  summary: 'Makes all new fencing tokens and election terms greater than FLOOR.',
  flags: askingFlags,
  notes: [
    'A restored cluster continues with the tokens of its backup, so it issues tokens again that the old cluster has',
    'already issued. Run this before clients connect, with a FLOOR above every token of the old cluster. It applies to',
    'all locks and elections, including those that the backup does not have. It never lowers the floor.',
    'Exit codes: 0 done, 2 wrong usage, 3 outcome unknown (run it again), 4 no replica reached, or refused.',
  ].join('\n'),
  examples: [['epaxos raise-tokens 1000000', 'the next holder of each lock gets at least 1000001']],
} as const

export const prompt = {
  name: 'prompt',
  summary: 'Opens a prompt for these commands, as `epaxos` alone does in a terminal.',
  flags: askingFlags,
  notes: [
    'A line is a command without `epaxos`, with quotes as in a shell. The settings given here count for all of them.',
    'The lines are kept in ~/.epaxos_history, but not those that begin with a blank.',
  ].join('\n'),
  examples: [['epaxos prompt --url http://127.0.0.1:7002', 'at another replica']],
} as const
