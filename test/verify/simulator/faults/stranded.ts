import { type Options, stream } from '../options.ts'
import { crash, scripted } from '../scenarios/scenario.ts'
import type { Fault } from './fault-plan.ts'

/** Replaces one run in twenty by that of {@link strandedWrite}. */
export function withStrandedWrite(options: Options): Options {
  return stream(options.seed, 'stranded or not').chance(0.05) ? strandedWrite(options) : options
}

/**
 * Returns a run in which only the journal orders two writes (protocol.md §10). Only a witness hears the author of the
 * first. The second is truncated before the author and a bystander crash, and the first is recovered. Then all restart.
 * The clients are otherwise idle, because a write that depends on the first one would have it recovered too early.
 */
export function strandedWrite({ seed, workPerTurn, turnMs, disk, checkpoints }: Options): Options {
  const random = stream(seed, 'stranded')
  const ids = [0, 1, 2, 3, 4]
  const draw = () => ids.splice(random.below(ids.length), 1)[0] as number
  const [author, , writer, bystander, other] = [draw(), draw(), draw(), draw(), draw()]
  const atMs = 500 + 1000 * random.next()
  const [crashMs, forMs] = [atMs + 200 + 150 * random.next(), 1500]
  const write = (id: number, atMs: number): Fault => ({
    atMs,
    kind: 'duel',
    proposers: [id],
    silent: [],
    afterMs: 0,
    forMs,
  })
  return scripted({
    seed,
    workPerTurn,
    turnMs,
    disk,
    checkpoints: random.chance(0.3) ? checkpoints : {},
    replicas: 5,
    thrifty: 0,
    machine: 'list',
    durationMs: crashMs + forMs,
    clients: { operations: random.below(3), withSession: random.pick([0, 4]), timeoutMs: 5000 },
    // The truncation must fit between two of the probes that replicas send periodically: they reveal the first write.
    timing: { heartbeatMs: 25, idleHeartbeatMs: 50, lazyMs: 20, suspectMs: 150 },
    keys: { pools: [1], reads: 0 },
    faults: [
      ...[writer, bystander, other].map((to): Fault => ({ atMs, kind: 'cut', from: author, to, how: 'silent', forMs })),
      write(author, atMs + 1),
      write(writer, atMs + 50 * random.next()),
      ...[author, bystander].map((id) => crash(crashMs, id, forMs)),
      { atMs: crashMs + 600 + 600 * random.next(), kind: 'blackout', forMs: 100 },
    ],
  })
}
