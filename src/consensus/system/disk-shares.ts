/**
 * How a replica divides the total size of its volume. A checkpoint holds the data with its reserve, and the sessions:
 * about a sixth. Three of them exist during a catch-up or a backup. With the journal, that leaves an eighth for the
 * free space below which a replica is suspended, and an eighth for the file system and the unused pages of LMDB.
 * `docs/internals/consensus/sizing.md` explains the sum.
 */
export const DISK_SHARES = {
  /** The cap on the default memory limit. */
  data: 1 / 8,
  sessions: 1 / 32,
  journal: 1 / 4,
} as const
