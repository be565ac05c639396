import { MARKERS } from '../../../src/consensus/execution/session.ts'
import { MARKER_LENGTH } from '../../../src/consensus/execution/session-snapshot.ts'
import type { SessionRegistry } from '../../../src/consensus/execution/sessions.ts'

/** Returns a snapshot of the session registry. */
export function snapshotOf(registry: SessionRegistry): Buffer {
  return Buffer.concat([...registry.capture().chunks])
}

export function restore(registry: SessionRegistry, chunks: Iterable<Uint8Array>): void {
  const { steps, finish } = registry.beginRestore(chunks)
  for (const _ of steps);
  finish()
}

/**
 * Returns the sorted parts of a snapshot: the head, and each session or tombstone. Equal registries have equal parts.
 */
export function partsOf(snapshot: Buffer): string[] {
  const parts: string[] = []
  for (let at = 0; at < snapshot.length;) {
    const start = at
    if (start === 0) at = 41 + 8 * (snapshot[40] as number)
    else at = endOf(snapshot, start)
    parts.push(snapshot.toString('latin1', start, at))
  }
  return parts.sort()
}

function endOf(snapshot: Buffer, start: number): number {
  const kind = start + 1 + (snapshot[start] as number)
  if (snapshot[kind] === 0) return kind + 9
  let at = kind + 21
  for (let left = snapshot.readUInt32LE(kind + 17); left > 0; left--) {
    const length = snapshot.readUInt32LE(at + 8)
    at += 12 + (length > MARKER_LENGTH - MARKERS.length ? 0 : length)
  }
  return at
}
