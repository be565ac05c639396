import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Account, MemoryBudget } from '../../../consensus/flow/memory-budget.ts'
import type { Port } from '../planning/call.ts'
import type { CallRecorder } from '../planning/call-recorder.ts'
import type { Parser } from '../resp/parser.ts'
import type { RedisSession } from '../state/session.ts'
import type { Output } from './output.ts'
import type { Pipeline } from './pipeline.ts'

/** The byte stream of one client, which may be half open: TCP, TLS, or the simulator's. */
export type ClientSocket = Duplex & Pick<Socket, 'localAddress' | 'remoteAddress' | 'remotePort'>

/** The state of one connection that its input, accounting, replies and drain share. */
export interface ConnectionParts {
  readonly port: Port
  readonly socket: ClientSocket
  readonly session: RedisSession
  readonly budget: MemoryBudget
  readonly account: Account
  readonly parser: Parser
  readonly recorder: CallRecorder
  readonly output: Output
  readonly pipeline: Pipeline
}
