/**
 * One replica as a process: `replica.ts --id I --peers HOST:PORT,… --data DIR --transcript FILE --engine
 * wasm|reference`. It proposes what its parent asks for, and writes what it executes to the file. It ends with its
 * parent.
 */
import { openSync, writeSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { EngineKind } from '../../../../src/consensus/node/base/requests.ts'
import { CommandError, ErrorCode } from '../../../../src/core/base/errors.ts'
import { Replica } from '../../../../src/embedded/replica.ts'
import { LineMachine } from './machine.ts'
import type { LineRequest, LineResponse, Proposal } from './messages.ts'

const text = { type: 'string', default: '' } as const
const { values } = parseArgs({ options: { id: text, peers: text, data: text, transcript: text, engine: text } })
const file = openSync(values.transcript, 'w')
const machine = new LineMachine((line) => writeSync(file, `${line}\n`))
const replica = await Replica.open({
  id: Number(values.id),
  peers: values.peers.split(','),
  data: values.data,
  engine: values.engine as EngineKind,
  machine,
  onFailure: (error) => {
    throw error
  },
})
process.on('message', (request: LineRequest) => void respond(request))
process.once('disconnect', () => process.exit())
while (replica.notReady !== null) await pause(5)
send({ type: 'ready' })

async function respond(request: LineRequest): Promise<void> {
  const { type, id } = request
  if (type === 'propose') return send({ type: 'proposed', id, number: await propose(request) })
  const { stateHash, counts } = replica.status()
  send({ type: 'report', id, lines: machine.lines, stateHash, counts })
}

async function propose({ session, number, line }: Proposal): Promise<number | null> {
  try {
    const request = { session, first: number, acknowledged: number - 1 }
    return Number(new TextDecoder().decode(await replica.propose(new TextEncoder().encode(line), request)))
  } catch (error) {
    // The session's only client has no response to this request yet, so the session must still cover it.
    if (!(error instanceof CommandError) || error.code === ErrorCode.sessionExpired) throw error
    return null
  }
}

function send(message: LineResponse): void {
  if (process.connected) process.send?.(message)
}
