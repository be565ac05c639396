import { FORMAT_VERSION } from '../../core/protocol/cluster-version.ts'

/**
 * Everything in which the store differs between formats (docs/internals/formats.md). Replicas of two releases execute
 * the same commands during an upgrade, so footprints, handlers and scripts follow the format of the cluster, not that
 * of the binary.
 */
export interface Format {
  readonly number: number
  /** The stamp of a script includes the microseconds that `TIME` returns in it. */
  readonly stampsMicroseconds: boolean
}

/** Never change what this returns for a frozen format. */
export function formatOf(number: number): Format {
  return { number, stampsMicroseconds: number >= 16 }
}

/** It accepts every command of an earlier format, so it serves code that only parses commands. */
export const LATEST_FORMAT: Format = formatOf(FORMAT_VERSION)
