import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ClusterVersion } from '../../core/protocol/cluster-version.ts'
import { UNFINISHED } from './files.ts'

/**
 * The name of the file, among the checkpoints. A release that does not know it removes it at its start, as it removes
 * an unfinished checkpoint. So a rollback to such a release also ends the pending upgrade.
 */
export const PENDING_UPGRADE_FILE = `${UNFINISHED}upgrade`

/** A cluster version that all members support, and to which the cluster has not been upgraded yet. */
export interface PendingUpgrade extends ClusterVersion {
  /** Since when they do, in ms since 1970. */
  readonly sinceMs: number
}

/** Keeps a pending upgrade across restarts. It is not synced: its loss only delays the automatic upgrade. */
export interface PendingUpgradeStore {
  /** Returns null if there is none, or if it cannot be read. */
  read(): PendingUpgrade | null
  /** Replaces it, or with null removes it. Throws the error of the file system. */
  write(pending: PendingUpgrade | null): void
}

/** Returns the store in the directory of the checkpoints. */
export function pendingUpgradeIn(checkpointsPath: string): PendingUpgradeStore {
  const path = join(checkpointsPath, PENDING_UPGRADE_FILE)
  return {
    read() {
      try {
        const { format, machine, sinceMs } = JSON.parse(readFileSync(path, 'utf8'))
        return [format, machine, sinceMs].every(Number.isFinite) ? { format, machine, sinceMs } : null
      } catch {
        return null
      }
    },
    write(pending) {
      if (pending === null) rmSync(path, { force: true })
      else writeFileSync(path, JSON.stringify(pending), { mode: 0o600 })
    },
  }
}
