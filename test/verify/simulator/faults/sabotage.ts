import type { Member } from '../../../../src/consensus/node/member/member.ts'
import type { Journal } from '../../../../src/consensus/storage/journal.ts'
import type { Engine } from '../../../../src/core/engine/engine.ts'
import type { SimulatedProcess } from '../cluster/process.ts'

/** Breaks a replica on purpose: a simulation that does not detect it proves nothing. */
export interface Sabotage {
  readonly engine?: (engine: Engine) => Engine
  readonly journal?: (journal: Journal, process: SimulatedProcess) => Journal
  readonly member?: (member: Pick<Member, 'executor'>) => void
  /** The state machine is not deterministic, so replicas are right to find that their states differ. */
  readonly diverges?: true
}
