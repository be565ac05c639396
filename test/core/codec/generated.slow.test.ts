import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findFlatc } from '../../../scripts/flatc.mjs'
import { decodeFrame, decodeRecords, encodeMessage, encodeRecords } from '../../../src/core/codec/core.ts'
import { OWN_CLUSTER_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { type AnyMessage, CommandKind, MessageType, Mode, Phase } from '../../../src/core/protocol/messages.ts'
import { type JournalRecord, RecordType } from '../../../src/core/protocol/records.ts'
import { members } from '../../support/clusters/members.ts'
import { requiring } from '../../support/requirements.ts'

const test = suite('generated code')
const root = fileURLToPath(new URL('../../..', import.meta.url))
const withFlatc = requiring(test, 'flatc')

/** Has flatc convert a flatbuffer of a schema to JSON text, or JSON text to a flatbuffer with a size prefix. */
function convert(schema: string, input: Uint8Array | string): Buffer {
  const cwd = mkdtempSync(join(tmpdir(), 'epaxos-flatc-'))
  const path = `${root}schemas/${schema}.fbs`
  const [from, to, ...args] =
    typeof input === 'string'
      ? ['data.json', 'data.bin', '--binary', '--size-prefixed', path]
      : ['data.bin', 'data.json', '--json', '--strict-json', '--defaults-json', '--raw-binary', path, '--']
  try {
    writeFileSync(join(cwd, from), input)
    execFileSync(findFlatc() as string, [...args, from], { cwd })
    return readFileSync(join(cwd, to))
  } finally {
    rmSync(cwd, { recursive: true })
  }
}

withFlatc('matches what the schemas generate', () => {
  execFileSync(process.execPath, [`${root}scripts/generate.mjs`, '--check'], { stdio: 'pipe' })
})

test('enum and union members in the schemas have the numbers that the protocol assigns', () => {
  const lists = [
    ['peer', 'union PeerBody', MessageType],
    ['journal', 'union JournalBody', RecordType],
    ['common', 'enum Phase: ubyte', Phase],
    ['common', 'enum CommandKind: ubyte', CommandKind],
    ['common', 'enum Mode: ubyte', Mode],
  ] as const
  for (const [name, head, values] of lists) {
    const source = readFileSync(`${root}schemas/${name}.fbs`, 'utf8')
    const list = source.slice(source.indexOf(`${head} {`) + head.length + 2).split('}')[0] as string
    const first = head.startsWith('union') ? 1 : 0
    const numbers = list.split(',').map((each, i) => [each.trim().toLowerCase(), i + first])
    assert.equal(
      numbers,
      Object.entries(values).map(([each, value]) => [each.toLowerCase(), value]),
    )
  }
})

const about = { epoch: 3, row: 1, slot: 2 ** 32 + 9 }
const batch = { footprint: Uint32Array.of(1, 0xffffffff, 2, 3, 4), commands: Uint8Array.of(9, 8, 7) }
const aboutJson = { epoch: 3, row: 1, slot: { lo: 9, hi: 1 } }
const batchJson = { footprint: [1, 0xffffffff, 2, 3, 4], commands: [9, 8, 7] }
const wholes = (...values: number[]) => values.map((lo) => ({ lo, hi: 0 }))

const messages: readonly [AnyMessage, string, object][] = [
  [
    { type: MessageType.preAccept, ...about, mode: 0, initDeps: [5, 0, 7], batch },
    'PreAccept',
    { about: aboutJson, init_deps: wholes(5, 0, 7), ...batchJson, mode: 'All' },
  ],
  [
    { type: MessageType.preAcceptOk, ...about, ok: true, deps: [5, 0, 7] },
    'PreAcceptOk',
    { about: aboutJson, deps: wholes(5, 0, 7), ok: true },
  ],
  [
    { type: MessageType.accept, ...about, ballot: 4, command: CommandKind.batch, deps: [5, 0, 7], batch },
    'Accept',
    { about: aboutJson, ballot: { lo: 4, hi: 0 }, deps: wholes(5, 0, 7), command: 'Batch', ...batchJson },
  ],
  [
    { type: MessageType.commit, ...about, ballot: 4, command: CommandKind.noop, deps: [0, 0, 0], batch: null },
    'Commit',
    { about: aboutJson, ballot: { lo: 4, hi: 0 }, deps: wholes(0, 0, 0), command: 'Noop' },
  ],
  [{ type: MessageType.acceptOk, ...about, ballot: 4 }, 'AcceptOk', { about: aboutJson, ballot: { lo: 4, hi: 0 } }],
  [
    {
      type: MessageType.heartbeat,
      epoch: 3,
      sentMs: 1.5,
      echoMs: 0.25,
      committed: [1, 2, 3],
      executed: [0, 1, 2],
      floor: [0, 0, 1],
      journal: 9,
      state: 2 ** 33,
      sums: [0, 1, 2 ** 32],
      rowFloor: 4,
      wallMs: 2.5,
      refuses: 1,
      memoryLimit: 1,
      diskLimit: 5,
      forwardingCost: 1,
      fullForwardingMs: 4,
      peerBytes: 2,
      sessionBytes: 3,
      journalMib: 4,
      transfers: [],
    },
    'Heartbeat',
    {
      epoch: 3,
      sent_us: { lo: 1500, hi: 0 },
      echo_us: { lo: 250, hi: 0 },
      committed: wholes(1, 2, 3),
      executed: wholes(0, 1, 2),
      floor: wholes(0, 0, 1),
      journal: { lo: 9, hi: 0 },
      state: { lo: 0, hi: 2 },
      row_floor: { lo: 4, hi: 0 },
      wall_us: { lo: 2500, hi: 0 },
      sums: [...wholes(0, 1), { lo: 0, hi: 1 }],
      refuses: 1,
      memory_limit: { lo: 1, hi: 0 },
      forwarding_cost: { lo: 1, hi: 0 },
      peer_bytes: 2,
      session_bytes: 3,
      journal_mib: 4,
      disk_limit: { lo: 5, hi: 0 },
      full_forwarding_ms: 4,
      transfers: [],
    },
  ],
  [
    {
      type: MessageType.probe,
      epoch: 3,
      start: 2 ** 32 + 7,
      number: 9,
      keys: Uint32Array.of(0xffffffff, 2),
      executed: [1, 2, 3],
    },
    'Probe',
    {
      epoch: 3,
      start: { lo: 7, hi: 1 },
      number: { lo: 9, hi: 0 },
      keys: [0xffffffff, 2],
      executed: wholes(1, 2, 3),
    },
  ],
  [
    {
      type: MessageType.probeOk,
      epoch: 3,
      start: 2 ** 32 + 7,
      number: 9,
      floor: [0, 1, 2],
      writers: [{ key: 1, row: 2, slot: 2 ** 32 + 9 }],
    },
    'ProbeOk',
    {
      epoch: 3,
      start: { lo: 7, hi: 1 },
      number: { lo: 9, hi: 0 },
      floor: wholes(0, 1, 2),
      writers: [{ slot: { lo: 9, hi: 1 }, key: 1, row: 2 }],
    },
  ],
]

const records: readonly [JournalRecord, string, object][] = [
  [
    { type: RecordType.pre, ...about, mode: 0, ok: true, initDeps: [5, 0, 7], deps: [6, 0, 8], batch },
    'Pre',
    { about: aboutJson, init_deps: wholes(5, 0, 7), deps: wholes(6, 0, 8), ...batchJson, mode: 'All', ok: true },
  ],
  [
    { type: RecordType.acc, ...about, ballot: 4, command: CommandKind.batch, deps: [5, 0, 7], batch: null },
    'Acc',
    { about: aboutJson, ballot: { lo: 4, hi: 0 }, deps: wholes(5, 0, 7), command: 'Batch' },
  ],
  [
    { type: RecordType.com, ...about, ballot: 4, command: CommandKind.batch, deps: [5, 0, 7], batch },
    'Com',
    { about: aboutJson, ballot: { lo: 4, hi: 0 }, deps: wholes(5, 0, 7), command: 'Batch', ...batchJson },
  ],
]

withFlatc('flatc itself reads what is written, and what flatc writes is read', () => {
  for (const [message, name, json] of messages) {
    const { body_type, body } = JSON.parse(String(convert('peer', encodeMessage(message).slice(4))))
    assert.is(body_type, name)
    assert.equal(body, json, name)
    const written = Uint8Array.from(convert('peer', JSON.stringify({ body_type: name, body: json })))
    const back: AnyMessage[] = []
    decodeFrame(written, members(3), (each) => back.push(each))
    assert.equal(back, [message])
  }
  for (const [record, name, json] of records) {
    const data = encodeRecords([record], OWN_CLUSTER_VERSION).slice(20)
    assert.equal(JSON.parse(String(convert('journal', data))), { body_type: name, body: json })
    decodeRecords(encodeRecords([record], OWN_CLUSTER_VERSION), members(3), (each) => assert.equal(each, record))
  }
})

test.run()
