import { APPLICATIONS } from './applications.ts'
import { CLIENTS } from './clients.ts'
import { LOADS } from './loads.ts'
import { MEMBERSHIP } from './membership.ts'
import { REPLICATION } from './replication.ts'
import type { Scenario } from './scenario.ts'
import { STORAGE } from './storage.ts'
import { STREAMS } from './streams.ts'

export const SCENARIOS: readonly Scenario[] = [
  ...REPLICATION,
  ...STORAGE,
  ...Object.values(LOADS),
  ...MEMBERSHIP,
  ...CLIENTS,
  ...APPLICATIONS,
  ...Object.values(STREAMS),
]
