import type { Membership } from '../../protocol/membership.ts'

/** The major version of Node that runs this process. Bun and Deno report the version that they emulate. */
export const NODE_MAJOR = Number.parseInt(process.versions.node, 10)

/**
 * Returns a status warning if the members run several major versions of Node, whose built-in functions differ.
 *
 * @param majorOf returns the version of the member with this id; undefined if it is unknown
 */
export function nodeWarnings(membership: Membership | null, majorOf: (id: number) => number | undefined): string[] {
  const ids = (membership?.members ?? []).map(({ id }) => id).filter((id) => majorOf(id) !== undefined)
  if (new Set(ids.map(majorOf)).size <= 1) return []
  const versions = ids.map((id) => `${majorOf(id)} on replica ${id}`).join(', ')
  return [
    `the members run different major versions of Node (${versions}), on which custom commands may have different ` +
      'effects: see docs/upgrade.md#upgrade-node',
  ]
}
