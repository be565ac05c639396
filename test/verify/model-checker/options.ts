import { parseArgs } from 'node:util'
import { OPENINGS } from './openings.ts'
import type { Limits } from './search.ts'
import type { Bounds } from './system.ts'

export const HELP = `Visits every state of a small cluster of the shipped core, the nearest first.

npm run model-check -- [--replicas 3] [--instances 2] [--proposers 0,1] [--recoveries 2] [--crashes 0] [--restarts 0]
                       [--thrifty IDS] [--reads 0] [--beats 0] [--checkpoints 0] [--changers IDS] [--learner]
                       [--limit STATES] [--minutes M] [--walks N --steps 200 --seed S] [--opening NAME] [--replay FILE]

--proposers   the replicas that propose interfering commands, --instances in total; by default the first two
--recoveries  the number of recoveries in total, by any replica, of any instance
--crashes     replicas that stop permanently; runs without it have the same effect: messages that never arrive
--restarts    replicas that lose what is not durable, and come back
--thrifty     the proposers whose proposals are thrifty (protocol.md §12); by default none are
--reads       the number of quorum reads in total, at any replica
--beats       the number of heartbeats in total: after three of each replica they truncate what all have executed
--checkpoints the number of checkpoints that replicas send to their peers, in total: a lagging replica installs them
--changers    the proposers whose proposals change the members: i removes (i + 2) mod n; by default none does
--learner      with --changers: one more replica, which takes the place of the one that is removed
--walks       N random walks within the same bounds, instead of a search
--opening     where to begin: ${Object.keys(OPENINGS).join(', ')} (openings.ts); by default an empty cluster
--replay      replays the steps of a trace, one per line, in the format of a printed violation
`

export interface Options {
  readonly bounds: Bounds
  readonly limits: Limits
  readonly walks: number
  readonly steps: number
  readonly seed: number
  readonly opening: readonly string[]
  readonly replay: string | null
  readonly help: boolean
}

/** Throws a RangeError for a value that is not a number within its range. */
export function readOptions(args: readonly string[]): Options {
  const text = { type: 'string' } as const
  const { values } = parseArgs({
    args: [...args],
    options: {
      replicas: text,
      instances: text,
      proposers: text,
      recoveries: text,
      crashes: text,
      restarts: text,
      thrifty: text,
      reads: text,
      beats: text,
      checkpoints: text,
      changers: text,
      learner: { type: 'boolean' },
      limit: text,
      minutes: text,
      walks: text,
      steps: text,
      seed: text,
      opening: text,
      replay: text,
      help: { type: 'boolean' },
    },
  })
  const initialMembers = whole('--replicas', values.replicas ?? '3', 9)
  const replicas = values.learner === true ? initialMembers + 1 : initialMembers
  if (values.opening !== undefined && values.walks !== undefined) throw new RangeError('--opening is for a search')
  const alone = [values.reads, values.beats, values.changers].filter((value) => value !== undefined)
  if (alone.length > 1) throw new RangeError('--reads, --beats or --changers')
  if (values.changers !== undefined && values.checkpoints !== undefined) {
    throw new RangeError('--checkpoints or --changers')
  }
  if (values.learner === true && values.changers === undefined) throw new RangeError('--learner is for --changers')
  return {
    bounds: {
      replicas,
      // Each bound is counted in four bits.
      instances: whole('--instances', values.instances ?? '2', 15),
      proposers: idsOf('--proposers', values.proposers ?? [0, 1].slice(0, replicas).join(), replicas),
      recoveries: whole('--recoveries', values.recoveries ?? '2', 15),
      crashes: whole('--crashes', values.crashes ?? '0', 15),
      restarts: whole('--restarts', values.restarts ?? '0', 15),
      ...(values.thrifty !== undefined && { thrifty: idsOf('--thrifty', values.thrifty, replicas) }),
      ...(values.reads !== undefined && { reads: whole('--reads', values.reads, 15) }),
      ...(values.beats !== undefined && { beats: whole('--beats', values.beats, 15) }),
      ...(values.checkpoints !== undefined && { checkpoints: whole('--checkpoints', values.checkpoints, 15) }),
      ...(values.changers !== undefined && { changers: idsOf('--changers', values.changers, initialMembers) }),
      ...(values.learner === true && { joins: true }),
    },
    limits: {
      states: whole('--limit', values.limit ?? '100000000', 400_000_000),
      minutes: Number(values.minutes ?? 60),
    },
    walks: whole('--walks', values.walks ?? '0', 1e9),
    steps: whole('--steps', values.steps ?? '200', 1e6),
    seed: whole('--seed', values.seed ?? '1', 2 ** 32 - 1),
    opening: values.opening === undefined ? [] : openingOf(values.opening),
    replay: values.replay ?? null,
    help: values.help === true,
  }
}

function whole(name: string, text: string, max: number): number {
  const value = Number(text)
  if (text === '' || !Number.isInteger(value) || value < 0 || value > max) {
    throw new RangeError(`invalid ${name}: must be an integer from 0 to ${max}, got ${text}`)
  }
  return value
}

function idsOf(name: string, text: string, replicas: number): number[] {
  return text.split(',').map((id) => whole(name, id, replicas - 1))
}

function openingOf(name: string): readonly string[] {
  const opening = OPENINGS[name]
  if (opening === undefined) throw new RangeError(`--opening: one of ${Object.keys(OPENINGS).join(', ')}, not ${name}`)
  return opening
}
