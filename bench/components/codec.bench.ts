/**
 * How long it takes to write and to read one message or journal record: `npm run bench -- codec`. Frames and journal
 * values hold many; here 32.
 */
import { decodeFromClient, decodeFromServer, encodeDone, encodeRequest } from '../../src/consensus/codec/client.ts'
import { decodeFrame, decodeRecords, encodeMessage, encodeRecords } from '../../src/core/codec/core.ts'
import { frame } from '../../src/core/codec/frame.ts'
import { OWN_CLUSTER_VERSION } from '../../src/core/protocol/cluster-version.ts'
import { type AnyMessage, CommandKind, MessageType } from '../../src/core/protocol/messages.ts'
import { type JournalRecord, RecordType } from '../../src/core/protocol/records.ts'
import { members } from '../../test/support/clusters/members.ts'
import { meanMs } from '../harness/mean.ts'
import { type Run, runPart, type Step } from '../harness/part.ts'
import { type Row, round, type Tables } from '../harness/result.ts'

const PER_FRAME = 32
const about = { epoch: 0, row: 1, slot: 123_456 }
const deps = [123_400, 123_455, 123_300]

function batchOf(commands: number) {
  const footprint = Uint32Array.from({ length: 1 + 2 * commands }, (_, i) => (i === 0 ? commands : i * 2654435761))
  return { footprint, commands: new Uint8Array(24 * commands).fill(7) }
}

function probeOk(writers: number): AnyMessage {
  const writer = (_: unknown, key: number) => ({ key, row: key % 3, slot: 123_456 + key })
  const name = { epoch: 0, start: 2 ** 50 + 1, number: 77 }
  return { type: MessageType.probeOk, ...name, floor: deps, writers: Array.from({ length: writers }, writer) }
}

const messages: Readonly<Record<string, AnyMessage>> = {
  'PreAccept, 1 command': { type: MessageType.preAccept, ...about, mode: 0, initDeps: deps, batch: batchOf(1) },
  'PreAccept, 100 commands': { type: MessageType.preAccept, ...about, mode: 0, initDeps: deps, batch: batchOf(100) },
  PreAcceptOk: { type: MessageType.preAcceptOk, ...about, ok: true, deps },
  Accept: { type: MessageType.accept, ...about, ballot: 0, command: CommandKind.batch, deps, batch: null },
  AcceptOk: { type: MessageType.acceptOk, ...about, ballot: 0 },
  Commit: { type: MessageType.commit, ...about, ballot: 0, command: CommandKind.batch, deps, batch: null },
  Heartbeat: {
    type: MessageType.heartbeat,
    epoch: 0,
    sentMs: 1e6,
    echoMs: 1e6,
    sums: deps,
    committed: deps,
    executed: deps,
    floor: deps,
    journal: 7e6,
    state: 0,
    rowFloor: 0,
    wallMs: 0,
    refuses: 0,
    forwardingCost: 0,
    fullForwardingMs: 0,
    peerBytes: 0,
    sessionBytes: 0,
    journalMib: 0,
    transfers: [],
    memoryLimit: 0,
    diskLimit: 0,
  },
  Probe: {
    type: MessageType.probe,
    epoch: 0,
    start: 2 ** 50 + 1,
    number: 77,
    keys: Uint32Array.of(1, 2),
    executed: deps,
  },
  'ProbeOk, 1 writer': probeOk(1),
  'ProbeOk, 100 writers': probeOk(100),
}

const records: Readonly<Record<string, JournalRecord>> = {
  'PRE, 1 command': { type: RecordType.pre, ...about, mode: 0, ok: true, initDeps: deps, deps, batch: batchOf(1) },
  'COM, bare': { type: RecordType.com, ...about, ballot: 0, command: CommandKind.batch, deps, batch: null },
}

let sink = 0
const keep = (message: { readonly type: number }) => {
  sink += message.type
}
const times = (work: () => Uint8Array) => () => {
  for (let i = 0; i < PER_FRAME; i++) sink += work().length
}
const repeated = <T>(item: T): T[] => new Array<T>(PER_FRAME).fill(item)

const tasks: Record<string, () => void> = {}
for (const [name, message] of Object.entries(messages)) {
  const bytes = frame(repeated(encodeMessage(message)))
  tasks[`encode ${name}`] = times(() => encodeMessage(message))
  tasks[`decode ${name}`] = () => decodeFrame(bytes, members(3), keep)
}
for (const [name, record] of Object.entries(records)) {
  const turn = repeated(record)
  const value = encodeRecords(turn, OWN_CLUSTER_VERSION)
  tasks[`encode ${name}`] = () => keep({ type: encodeRecords(turn, OWN_CLUSTER_VERSION).length })
  tasks[`decode ${name}`] = () => decodeRecords(value, members(3), keep)
}
const group = new Uint8Array(24)
const requests = frame(repeated(encodeRequest(1, group)))
const responses = frame(repeated(encodeDone(1, group)))
tasks['encode Request'] = times(() => encodeRequest(1, group))
tasks['decode Request'] = () => decodeFromClient(requests, keep)
tasks['encode Response'] = times(() => encodeDone(1, group))
tasks['decode Response'] = () => decodeFromServer(responses, keep)

await runPart('codec', measure)

async function measure({ smoke, brief, steps }: Run): Promise<Tables> {
  const rows: Row[] = []
  // A brief run has the messages and records of the fast path.
  const chosen = Object.entries(tasks).filter(([name]) => !brief || /PreAccept|Commit|PRE|COM/.test(name))
  const planned = chosen.map(([name, task]): Step => {
    const run = () => {
      const ns = (meanMs(task, { smoke }) * 1e6) / PER_FRAME
      const [work = '', ...what] = name.split(' ')
      rows.push({ what: what.join(' '), work, meanNs: round(ns) })
    }
    return { name, seconds: 0.4, run }
  })
  await steps(planned)
  if (sink === 0) throw new Error('nothing was written or read')
  return { codec: rows }
}
