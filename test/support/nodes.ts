import { join } from 'node:path'

/** The `node` of the previous major version, which the members of a cluster run until their upgrade. */
export const OLDER_NODE = join(import.meta.dirname, '../../.ci/nodes/24/bin/node')

/** Mixed clusters run replicas on both. */
export const NODES: readonly string[] = [OLDER_NODE, process.execPath]
