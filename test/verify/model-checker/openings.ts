/**
 * 0.1 may have been committed by 0, 1 and 2; 3.1 is known to its coordinator and to 4; the recovery of 0.1 waits for
 * it.
 */
const WAITS = [
  'propose 3',
  'deliver 3→4 preAccept 3.1',
  'propose 0',
  'deliver 0→1 preAccept 0.1',
  'deliver 0→2 preAccept 0.1',
  ...recovered(0, 1, [2, 4]),
  'deliver 1→4 validate 0.1',
  'deliver 2→1 validateOk 0.1',
  'deliver 4→1 validateOk 0.1',
]

/**
 * Prefixes of runs of five or seven replicas that no search reaches by itself; the states after them are searched as
 * usual. A step is identified by a prefix of its text.
 */
export const OPENINGS: Readonly<Record<string, readonly string[]>> = {
  /**
   * 0 sends Accept in ballot 0, with a dependency that only 2 knows; 1, 3 and 4, which do not know it, recover the
   * instance.
   */
  slow: [
    'propose 2',
    'propose 0',
    'deliver 0→2 preAccept 0.1',
    'deliver 0→3 preAccept 0.1',
    'deliver 2→0 preAcceptOk 0.1',
    'deliver 3→0 preAcceptOk 0.1',
    'expire 0 0.1',
    'deliver 0→2 accept 0.1',
    ...recovered(0, 3, [1, 4]),
    ...[1, 4].map((id) => `deliver 3→${id} validate 0.1`),
    ...[1, 4].map((id) => `deliver ${id}→3 validateOk 0.1`),
  ],
  /** Three replicas have executed 0.1, and truncate it; the PreAccept of 1.1 is older, and does not name it. */
  truncated: [
    'propose 1',
    'propose 0',
    'deliver 0→2 preAccept 0.1',
    'deliver 2→0 preAcceptOk 0.1',
    'deliver 0→1 commit 0.1',
    'deliver 0→2 commit 0.1',
    ...Array.from({ length: 10 }, (_, i) => `beat ${i % 3}`),
  ],
  /**
   * 0 has executed 2.1 as a no-op, of which only 2 and 3 know the payload, and 2 installs its checkpoint. 2 takes part
   * in 0.1; 3, which does not know that 2.1 became a no-op, recovers 0.1 without 0 and 2.
   */
  'installed-noop': [
    'propose 2',
    'deliver 2→3 preAccept 2.1',
    ...recovered(2, 1, [0, 4]),
    ...[0, 4].map((id) => `deliver 1→${id} accept 2.1`),
    ...[0, 4].map((id) => `deliver ${id}→1 acceptOk 2.1`),
    'deliver 1→0 commit 2.1',
    'deliver 1→4 commit 2.1',
    'give 0',
    'deliver 0→2 checkpoint',
    'propose 0',
    'deliver 0→1 preAccept 0.1',
    'deliver 0→2 preAccept 0.1',
    ...recovered(0, 3, [1, 4]),
    'deliver 3→4 validate 0.1',
  ],
  /**
   * Three replicas: 2 installs 0.1, which it has never heard of, and all send a heartbeat. Its own checkpoint is not
   * durable yet: if it restarts now, it needs 0.1 again.
   */
  'install-undone': [
    'propose 0',
    'deliver 0→1 preAccept 0.1',
    'deliver 1→0 preAcceptOk 0.1',
    'deliver 0→1 commit 0.1',
    'give 0',
    'deliver 0→2 checkpoint',
    'beat 2',
    'beat 0',
    'beat 1',
  ],
  /** 3 replaces 2. Both others have started the next epoch, and 1 proposes; 3 has received nothing yet. */
  learner: [
    'propose 0',
    'deliver 0→1 preAccept 0.1',
    'deliver 1→0 preAcceptOk 0.1',
    'close 0',
    'deliver 0→1 commit 0.1',
    'close 1',
    'propose 1',
  ],
  /** Three replicas: 0 has accepted 0.1 in ballot 0, the others have accepted it as a no-op in the ballot of 2. */
  'two-votes': [
    'propose 1',
    'propose 0',
    'deliver 0→1 preAccept 0.1',
    'deliver 1→0 preAcceptOk 0.1',
    'expire 0 0.1',
    ...recovered(0, 2, [1]),
    'deliver 2→1 accept 0.1',
    'deliver 1→2 acceptOk 0.1',
  ],
  /**
   * 1.1 is committed on the fast path without 0.1, and 1.2 depends on 1.1; all of Q know both when 0.1 is validated.
   */
  'hidden-behind-harmless': [
    'propose 0',
    'deliver 0→3 preAccept 0.1',
    'propose 1',
    'deliver 1→2 preAccept 1.1',
    'deliver 1→4 preAccept 1.1',
    'deliver 0→1 preAccept 0.1',
    'propose 1',
    'deliver 1→2 preAccept 1.2',
    'deliver 1→4 preAccept 1.2',
    'deliver 2→1 preAcceptOk 1.1',
    'deliver 4→1 preAcceptOk 1.1',
    ...recovered(0, 3, [2, 4]),
    ...[2, 4].map((id) => `deliver 3→${id} validate 0.1`),
    ...[2, 4].map((id) => `deliver ${id}→3 validateOk 0.1`),
  ],
  /**
   * 4 knows the batch of 1.1, and that 1.1 became a no-op; 0.1 is committed on the fast path without it, and recovered.
   */
  'beside-a-noop': [
    'propose 1',
    'deliver 1→4 preAccept 1.1',
    ...recovered(1, 4, [1, 3]),
    ...[1, 3].map((id) => `deliver 4→${id} accept 1.1`),
    ...[1, 3].map((id) => `deliver ${id}→4 acceptOk 1.1`),
    'propose 0',
    'deliver 0→2 preAccept 0.1',
    'deliver 0→3 preAccept 0.1',
    'deliver 2→0 preAcceptOk 0.1',
    'deliver 3→0 preAcceptOk 0.1',
    ...recovered(0, 2, [3, 4]),
  ],
  /** All three agree on 0.1, so 0 commits it and loses the commit. It promises a ballot of 1, and restarts again. */
  'forgotten-commit': [
    'propose 0',
    'deliver 0→1 preAccept 0.1',
    'deliver 0→2 preAccept 0.1',
    'doom 0',
    'deliver 1→0 preAcceptOk 0.1',
    'deliver 2→0 preAcceptOk 0.1',
    'restart 0',
    'recover 1 0.1',
    'deliver 1→0 recover 0.1',
    'doom 0',
    'restart 0',
  ],
  /** 1 names its own 1.1, so 0 sends Accept in ballot 0, and its own vote is lost. 2 would have agreed. */
  'forgotten-vote': [
    'propose 1',
    'propose 0',
    'deliver 0→1 preAccept 0.1',
    'deliver 0→2 preAccept 0.1',
    'doom 0',
    'deliver 1→0 preAcceptOk 0.1',
    'expire 0 0.1',
  ],
  /**
   * 0.1 is thrifty and needs 1 and 2, which are slow to respond. So 3 receives it, too, and names its own 3.1; then 1
   * and 2 respond.
   */
  outsider: [
    'propose 3',
    'propose 0',
    'deliver 0→1 preAccept 0.1',
    'deliver 0→2 preAccept 0.1',
    'expire 0 0.1',
    'deliver 0→3 preAccept 0.1',
    'deliver 1→0 preAcceptOk 0.1',
    'deliver 2→0 preAcceptOk 0.1',
  ],
  /** What 0 writes is lost. The four others have pre-accepted 0.1, and 0 receives their responses. */
  undurable: [
    'doom 0',
    'propose 0',
    ...[1, 2, 3, 4].map((id) => `deliver 0→${id} preAccept 0.1`),
    ...[1, 2, 3].map((id) => `deliver ${id}→0 preAcceptOk 0.1`),
  ],
  /**
   * Seven replicas with e = 3, which the sizes of a sound core do not allow: four of them may have committed 0.1; two
   * besides its coordinator agree on 6.1; both are recovered.
   */
  seven: [
    'propose 6',
    'deliver 6→4 preAccept 6.1',
    'deliver 6→5 preAccept 6.1',
    'propose 0',
    'deliver 0→1 preAccept 0.1',
    'deliver 0→2 preAccept 0.1',
    'deliver 0→3 preAccept 0.1',
    ...recovered(0, 1, [2, 3, 5]),
    'deliver 1→5 validate 0.1',
    ...[2, 3, 5].map((id) => `deliver ${id}→1 validateOk 0.1`),
    ...recovered(6, 4, [5, 1, 2]),
    'deliver 4→1 validate 6.1',
    'deliver 4→2 validate 6.1',
    ...[5, 1, 2].map((id) => `deliver ${id}→4 validateOk 6.1`),
    ...[1, 2, 3].map((id) => `deliver ${id}→0 preAcceptOk 0.1`),
    'deliver 4→1 waiting 6.1',
  ],
  /**
   * 0, 1 and 4 commit 0.1 on the fast path, and no other replica learns of it. 1.1 depends on it; its recoverer, 2,
   * accepts 1.1 as a no-op, and a no-op depends on nothing. 4 recovers 0.1 with 2 and 3, and 2 reports what it knows of
   * 1.1.
   */
  'accepted-noop': [
    'propose 0',
    'deliver 0→1 preAccept 0.1',
    'deliver 0→4 preAccept 0.1',
    'propose 1',
    'deliver 1→2 preAccept 1.1',
    ...recovered(1, 2, [1, 4]),
    ...[1, 4].map((id) => `deliver ${id}→0 preAcceptOk 0.1`),
    ...recovered(0, 4, [2, 3]),
    ...[2, 3].map((id) => `deliver 4→${id} validate 0.1`),
  ],
  /** The recovery of 3.1 finds one replica that agrees. */
  'waits-for-one': [...WAITS, ...recovered(3, 4, [0, 1])],
  /** The coordinator of 3.1 responds to its recovery. */
  'waits-for-coordinator': [...WAITS, ...recovered(3, 4, [3, 1])],
}

/** A recovery of the first instance of a row, decided by the responses of these replicas. */
function recovered(row: number, by: number, of: readonly number[]): string[] {
  return [
    `recover ${by} ${row}.1`,
    ...of.map((id) => `deliver ${by}→${id} recover ${row}.1`),
    ...of.map((id) => `deliver ${id}→${by} recoverOk ${row}.1`),
    `expire ${by} ${row}.1`,
  ]
}
