import { drawOptions, type Options } from './options.ts'

/** A duel of five replicas on one key, whose recoveries often have to validate. */
const DUEL = drawOptions(900024)

/**
 * Returns a run in which a recovery often waits for another instance (protocol.md §4), which fewer than one in a
 * thousand drawn runs do to the end. Usually most responses are lost, so the other instance is decided first. With
 * every fourth seed, most Commits are lost and two links are cut, so that a recovery may miss a fast commit.
 */
export function withWaits({ seed }: Options): Options {
  const missesCommits = seed % 4 === 0
  const cuts = [0, 1].map(
    (from) => ({ atMs: 1000, kind: 'cut', from, to: from + 1, how: 'silent', forMs: 9000 }) as const,
  )
  const losses = missesCommits ? { lostOk: 0.5, lostCommit: 0.9 } : { lostOk: 0.7, lostCommit: 0.2 }
  return {
    ...DUEL,
    seed,
    network: { ...DUEL.network, ...losses, jitterMs: 50 },
    timing: {
      ...DUEL.timing,
      heartbeatMs: 60,
      idleHeartbeatMs: 120,
      suspectMs: 200,
      retryMs: 50,
      maxRetryMs: 2000,
      recoverMs: 60,
    },
    clients: { ...DUEL.clients, thinkMs: 400 },
    faults: [...DUEL.faults.filter(({ kind }) => kind === 'duel'), ...(missesCommits ? cuts : [])],
  }
}
