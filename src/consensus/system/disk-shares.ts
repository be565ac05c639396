/**
 * How a replica divides the total size of its volume. A checkpoint holds the data with its reserve, and the sessions:
 * about a sixth. Three of them exist during a catch-up or a backup. With the journal, that leaves an eighth for the
 * free space below which a replica is suspended, and an eighth for the file system and the unused pages of LMDB.
 * The shares ignore the free space. The journal is trimmed only after a checkpoint, so one must always fit.
 */
export const DISK_SHARES = {
  /** The cap on the default memory limit. */
  data: 1 / 8,
  sessions: 1 / 32,
  journal: 1 / 4,
} as const
