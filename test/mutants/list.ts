import { APPLICATIONS } from './applications.ts'
import { CHANGES } from './changes.ts'
import { CHECKPOINTS } from './checkpoints.ts'
import { COLLECTIONS } from './collections.ts'
import { DIVERGENCE } from './divergence.ts'
import { DURABILITY } from './durability.ts'
import { EPOCH_RULES } from './epochs.ts'
import { EXECUTION } from './execution.ts'
import { FAILURE_FREE } from './failure-free.ts'
import { FORGETTING } from './forgetting.ts'
import { GIVERS } from './givers.ts'
import { INSTALLS } from './installs.ts'
import { LEVELS } from './levels.ts'
import { LIFETIMES } from './lifetimes.ts'
import { MEMBERS } from './members.ts'
import type { Mutant } from './mutant.ts'
import { ONE_SYNC } from './one-sync.ts'
import { READ_MUTANTS } from './reads.ts'
import { RECOVERY } from './recovery.ts'
import { REPLICA } from './replica.ts'
import { SCRIPTS } from './scripts.ts'
import { THRIFTY } from './thrifty.ts'
import { TIME } from './time.ts'
import { WATCHING } from './watches.ts'

export const MUTANTS: readonly Mutant[] = [
  ...FAILURE_FREE,
  ...RECOVERY,
  ...DURABILITY,
  ...ONE_SYNC,
  ...THRIFTY,
  ...FORGETTING,
  ...CHECKPOINTS,
  ...GIVERS,
  ...INSTALLS,
  ...MEMBERS,
  ...EPOCH_RULES,
  ...CHANGES,
  ...LEVELS,
  ...EXECUTION,
  ...DIVERGENCE,
  ...REPLICA,
  ...SCRIPTS,
  ...COLLECTIONS,
  ...READ_MUTANTS,
  ...WATCHING,
  ...TIME,
  ...LIFETIMES,
  ...APPLICATIONS,
]
