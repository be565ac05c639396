import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import type { Membership } from '../../../core/protocol/membership.ts'

/** The major version of Node that runs this process. Bun and Deno report the version that they emulate. */
export const NODE_MAJOR = Number.parseInt(process.versions.node, 10)

/** Older versions of Node lack functions that only some commands use, so a replica would fail long after its start. */
const MIN_NODE_MAJOR = 22

/** Throws an `EpaxosError` with code `configuration` on a version of Node that cannot run a replica. */
export function assertRuntime(major = NODE_MAJOR): void {
  if (major < MIN_NODE_MAJOR) throw new EpaxosError(ErrorCode.configuration, `epaxos needs Node 26, got Node ${major}`)
}

/** What the results of built-in functions depend on. `Math.cos` differs between x64 and arm64, for example. */
export const RUNTIME = `Node ${NODE_MAJOR} for ${process.platform}-${process.arch}`

/**
 * Returns a status warning if the members differ in their {@link RUNTIME}.
 *
 * @param runtimeOf returns the runtime of the member with this id; undefined if it is unknown
 */
export function runtimeWarnings(members: Membership | null, runtimeOf: (id: number) => string | undefined): string[] {
  const ids = (members?.members ?? []).map(({ id }) => id).filter((id) => runtimeOf(id) !== undefined)
  if (new Set(ids.map(runtimeOf)).size <= 1) return []
  const runtimes = ids.map((id) => `${runtimeOf(id)} on replica ${id}`).join(', ')
  return [
    `the members differ in their platform or major version of Node (${runtimes}), so custom commands may have ` +
      'different effects: see docs/upgrade.md#upgrade-node',
  ]
}
