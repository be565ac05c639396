import { ALLOWANCES } from './allowances.ts'
import { APPLICATIONS } from './applications.ts'
import { CHANGES } from './changes.ts'
import { CHECKPOINTS } from './checkpoints.ts'
import { CLUSTER_VERSIONS } from './cluster-versions.ts'
import { COLLECTIONS } from './collections.ts'
import { DIVERGENCE } from './divergence.ts'
import { DURABILITY } from './durability.ts'
import { EPOCH_RULES } from './epochs.ts'
import { EXECUTION } from './execution.ts'
import { FAILURE_FREE } from './failure-free.ts'
import { HASHING } from './hashing.ts'
import { INSTALLS } from './installs.ts'
import { MEMBERS } from './members.ts'
import { MEMORY } from './memory.ts'
import { METER } from './meter.ts'
import type { Mutant } from './mutant.ts'
import { ONE_SYNC } from './one-sync.ts'
import { READ_MUTANTS } from './reads.ts'
import { RECOVERY } from './recovery.ts'
import { REGIONS } from './regions.ts'
import { REPLICA } from './replica.ts'
import { SCRIPTS } from './scripts.ts'
import { SIMULATED_LIMITS } from './simulated-limits.ts'
import { STATE_TRANSFER } from './state-transfer.ts'
import { STATISTICS } from './statistics.ts'
import { THRIFTY } from './thrifty.ts'
import { TIME } from './time.ts'
import { TRUNCATION } from './truncation.ts'
import { TTLS } from './ttls.ts'
import { WATCHING } from './watches.ts'

export const MUTANTS: readonly Mutant[] = [
  ...FAILURE_FREE,
  ...RECOVERY,
  ...DURABILITY,
  ...ONE_SYNC,
  ...THRIFTY,
  ...TRUNCATION,
  ...CHECKPOINTS,
  ...STATE_TRANSFER,
  ...INSTALLS,
  ...MEMBERS,
  ...EPOCH_RULES,
  ...CHANGES,
  ...CLUSTER_VERSIONS,
  ...EXECUTION,
  ...ALLOWANCES,
  ...DIVERGENCE,
  ...REPLICA,
  ...SCRIPTS,
  ...COLLECTIONS,
  ...HASHING,
  ...MEMORY,
  ...METER,
  ...SIMULATED_LIMITS,
  ...READ_MUTANTS,
  ...WATCHING,
  ...TIME,
  ...TTLS,
  ...APPLICATIONS,
  ...REGIONS,
  ...STATISTICS,
]
