import { existsSync } from 'node:fs'
import { join } from 'node:path'

/** Returns the path of the `node` of a major version that `.ci/install` has installed; null if it is missing. */
export function installedNode(version: number): string | null {
  const path = join(import.meta.dirname, `../../.ci/nodes/${version}/bin/node`)
  return existsSync(path) ? path : null
}

/** The paths of all installed versions, oldest first. Mixed clusters run one replica on each. */
export const NODES: readonly string[] = [20, 22, 24, 26].flatMap((version) => installedNode(version) ?? [])

/** The major version of Node that runs this process. */
export const NODE_VERSION = Number.parseInt(process.versions.node, 10)
