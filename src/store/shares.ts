// The hash of a table is the sum of one share per key. These functions compute one 32-bit lane of a share, from the
// same lane of the unkeyed hashes of the key and of its value.

/** Mixes the hashes of a key and a value asymmetrically, so that swapping two values changes the sum. */
export function scramble(key: number, value: number): number {
  let h = Math.imul(key ^ Math.imul(value, 0x9e3779b1), 0x85ebca6b)
  h = Math.imul(h ^ (h >>> 15), 0xc2b2ae35)
  return h ^ (h >>> 13)
}

/**
 * What an expiry time and its stamp add to the share of their key. A key without a TTL or without a stamp keeps the
 * share that it had in the versions before those features.
 */
export function ttlShare(key: number, expiresAt: number, stampMs: number): number {
  if (expiresAt === 0) return 0
  const share = timeShare(key, expiresAt)
  return stampMs === 0 ? share : timeShare(share, stampMs)
}

/** The share of a key that holds a collection with the given sum. */
export function collectionShare(key: number, sum: number, expiresAt: number, stampMs: number): number {
  return (scramble(scramble(key, sum), 1) + ttlShare(key, expiresAt, stampMs)) | 0
}

function timeShare(key: number, timeMs: number): number {
  return scramble(key ^ Math.floor(timeMs / 2 ** 32), timeMs | 0)
}
