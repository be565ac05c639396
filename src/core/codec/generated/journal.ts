// Generated from schemas/journal.fbs by scripts/generate.mjs, do not modify.

import type * as messages from '../../protocol/messages.ts'
import type * as types from '../../protocol/records.ts'
import * as limits from '../primitives/limits.ts'
import { malformed } from '../primitives/limits.ts'
import type { Reader } from '../primitives/reader.ts'
import { type Shape, shape, type Writer } from '../primitives/writer.ts'

/** The one at `[start, end)`, in any valid layout. Throws `malformed`. */
export function read(from: Reader, start: number, end: number): types.JournalRecord {
  const type = from.open(start, end, 0x4a585045)
  switch (type) {
    case 1:
      return readPre(from)
    case 2:
      return readAcc(from)
    case 3:
      return readBal(from)
    case 4:
      return readVal(from)
    case 5:
      return readCom(from)
    case 6:
      return readPeer(from)
    case 7:
      return readMet(from)
    case 8:
      return readStart(from)
    case 9:
      return readRow(from)
    case 10:
      return readIdx(from)
    case 11:
      return readSum(from)
    default:
      throw malformed(`type ${type} is not known`)
  }
}

/** Appends the flatbuffer. Throws `too_large`. */
export function write(to: Writer, value: types.JournalRecord): void {
  switch (value.type) {
    case 1:
      return writePre(to, value)
    case 2:
      return writeAcc(to, value)
    case 3:
      return writeBal(to, value)
    case 4:
      return writeVal(to, value)
    case 5:
      return writeCom(to, value)
    case 6:
      return writePeer(to, value)
    case 7:
      return writeMet(to, value)
    case 8:
      return writeStart(to, value)
    case 9:
      return writeRow(to, value)
    case 10:
      return writeIdx(to, value)
    case 11:
      return writeSum(to, value)
  }
}

function readPre(from: Reader): types.PreRecord {
  from.enter('Pre', 7)
  const about = from.struct(0, 16, 'about')
  return {
    type: 1,
    epoch: from.view.getUint32(about, true),
    row: from.within(from.view.getUint32(about + 4, true), 0, from.replicas - 1, 'row'),
    slot: from.within(from.uint53At(about + 8, 'slot'), 1, Infinity, 'slot'),
    initDeps: from.uint53s(1, 'init_deps'),
    deps: from.uint53s(2, 'deps'),
    batch: from.batch(3),
    mode: from.within(from.byte(5, 'mode'), 0, 2, 'mode') as messages.Mode,
    ok: from.flag(6, 'ok'),
  }
}

const PRE = shape(0x4a585045, 1, 38, [4, 20, 24, 28, 32, 36, 37])

function writePre(to: Writer, value: types.PreRecord): void {
  to.begin(PRE)
  to.instance(value.epoch, value.row, value.slot)
  to.uint53s(value.initDeps, 'init_deps')
  to.uint53s(value.deps, 'deps')
  to.batch(value.batch)
  to.uint32(value.mode | ((value.ok ? 1 : 0) << 8))
}

function readAcc(from: Reader): types.AccRecord {
  from.enter('Acc', 6)
  const about = from.struct(0, 16, 'about')
  return {
    type: 2,
    epoch: from.view.getUint32(about, true),
    row: from.within(from.view.getUint32(about + 4, true), 0, from.replicas - 1, 'row'),
    slot: from.within(from.uint53At(about + 8, 'slot'), 1, Infinity, 'slot'),
    ballot: from.uint53(1, 'ballot'),
    deps: from.uint53s(2, 'deps'),
    command: from.within(from.byte(3, 'command'), 0, 2, 'command') as messages.CommandKind,
    batch: from.has(4) || from.has(5) ? from.batch(4) : null,
  }
}

const ACC = [
  shape(0x4a585045, 2, 33, [4, 20, 28, 32]),
  shape(0x4a585045, 2, 41, [4, 20, 28, 40, 32, 36]),
]

function writeAcc(to: Writer, value: types.AccRecord): void {
  to.begin(ACC[(value.batch === null ? 0 : 1)] as Shape)
  to.instance(value.epoch, value.row, value.slot)
  to.uint53(value.ballot)
  to.uint53s(value.deps, 'deps')
  if (value.batch !== null) to.batch(value.batch)
  to.uint32(value.command)
}

function readBal(from: Reader): types.BalRecord {
  from.enter('Bal', 2)
  const about = from.struct(0, 16, 'about')
  return {
    type: 3,
    epoch: from.view.getUint32(about, true),
    row: from.within(from.view.getUint32(about + 4, true), 0, from.replicas - 1, 'row'),
    slot: from.within(from.uint53At(about + 8, 'slot'), 1, Infinity, 'slot'),
    ballot: from.uint53(1, 'ballot'),
  }
}

const BAL = shape(0x4a585045, 3, 28, [4, 20])

function writeBal(to: Writer, value: types.BalRecord): void {
  to.begin(BAL)
  to.instance(value.epoch, value.row, value.slot)
  to.uint53(value.ballot)
}

function readVal(from: Reader): types.ValRecord {
  from.enter('Val', 4)
  const about = from.struct(0, 16, 'about')
  return {
    type: 4,
    epoch: from.view.getUint32(about, true),
    row: from.within(from.view.getUint32(about + 4, true), 0, from.replicas - 1, 'row'),
    slot: from.within(from.uint53At(about + 8, 'slot'), 1, Infinity, 'slot'),
    initDeps: from.uint53s(1, 'init_deps'),
    batch: from.has(2) || from.has(3) ? from.batch(2) : null,
  }
}

const VAL = [
  shape(0x4a585045, 4, 24, [4, 20]),
  shape(0x4a585045, 4, 32, [4, 20, 24, 28]),
]

function writeVal(to: Writer, value: types.ValRecord): void {
  to.begin(VAL[(value.batch === null ? 0 : 1)] as Shape)
  to.instance(value.epoch, value.row, value.slot)
  to.uint53s(value.initDeps, 'init_deps')
  if (value.batch !== null) to.batch(value.batch)
}

function readCom(from: Reader): types.ComRecord {
  from.enter('Com', 6)
  const about = from.struct(0, 16, 'about')
  return {
    type: 5,
    epoch: from.view.getUint32(about, true),
    row: from.within(from.view.getUint32(about + 4, true), 0, from.replicas - 1, 'row'),
    slot: from.within(from.uint53At(about + 8, 'slot'), 1, Infinity, 'slot'),
    ballot: from.uint53(1, 'ballot'),
    deps: from.uint53s(2, 'deps'),
    command: from.within(from.byte(3, 'command'), 0, 2, 'command') as messages.CommandKind,
    batch: from.has(4) || from.has(5) ? from.batch(4) : null,
  }
}

const COM = [
  shape(0x4a585045, 5, 33, [4, 20, 28, 32]),
  shape(0x4a585045, 5, 41, [4, 20, 28, 40, 32, 36]),
]

function writeCom(to: Writer, value: types.ComRecord): void {
  to.begin(COM[(value.batch === null ? 0 : 1)] as Shape)
  to.instance(value.epoch, value.row, value.slot)
  to.uint53(value.ballot)
  to.uint53s(value.deps, 'deps')
  if (value.batch !== null) to.batch(value.batch)
  to.uint32(value.command)
}

function readPeer(from: Reader): types.PeerRecord {
  from.enter('Peer', 5)
  return {
    type: 6,
    id: from.uint32(0, 'id'),
    incarnation: from.exactly(1, limits.INCARNATION_BYTES, 'incarnation'),
    start: {
      number: from.within(from.uint53(2, 'start'), 1, Infinity, 'start'),
      nonce: from.exactly(3, limits.START_NONCE_BYTES, 'nonce'),
    },
    heard: from.uint53(4, 'heard'),
  }
}

const PEER = shape(0x4a585045, 6, 32, [4, 8, 12, 20, 24])

function writePeer(to: Writer, value: types.PeerRecord): void {
  to.begin(PEER)
  to.uint32(value.id)
  to.exactly(value.incarnation, limits.INCARNATION_BYTES, 'incarnation')
  to.uint53(value.start.number)
  to.exactly(value.start.nonce, limits.START_NONCE_BYTES, 'nonce')
  to.uint53(value.heard)
}

function readMet(from: Reader): types.MetRecord {
  from.enter('Met', 1)
  return {
    type: 7,
    id: from.uint32(0, 'id'),
  }
}

const MET = shape(0x4a585045, 7, 8, [4])

function writeMet(to: Writer, value: types.MetRecord): void {
  to.begin(MET)
  to.uint32(value.id)
}

function readStart(from: Reader): types.StartRecord {
  from.enter('Start', 2)
  return {
    type: 8,
    number: from.within(from.uint53(0, 'start'), 1, Infinity, 'start'),
    nonce: from.exactly(1, limits.START_NONCE_BYTES, 'nonce'),
  }
}

const START = shape(0x4a585045, 8, 16, [4, 12])

function writeStart(to: Writer, value: types.StartRecord): void {
  to.begin(START)
  to.uint53(value.number)
  to.exactly(value.nonce, limits.START_NONCE_BYTES, 'nonce')
}

function readRow(from: Reader): types.RowRecord {
  from.enter('Row', 2)
  return {
    type: 9,
    epoch: from.uint32(0, 'epoch'),
    limit: from.uint53(1, 'limit'),
  }
}

const ROW = shape(0x4a585045, 9, 16, [4, 8])

function writeRow(to: Writer, value: types.RowRecord): void {
  to.begin(ROW)
  to.uint32(value.epoch)
  to.uint53(value.limit)
}

function readIdx(from: Reader): types.IdxRecord {
  from.enter('Idx', 2)
  const about = from.struct(0, 16, 'about')
  return {
    type: 10,
    epoch: from.view.getUint32(about, true),
    row: from.within(from.view.getUint32(about + 4, true), 0, from.replicas - 1, 'row'),
    slot: from.within(from.uint53At(about + 8, 'slot'), 1, Infinity, 'slot'),
    footprint: from.uint32s(1, limits.MAX_EARLY_FOOTPRINT_WORDS, 'keys'),
  }
}

const IDX = shape(0x4a585045, 10, 24, [4, 20])

function writeIdx(to: Writer, value: types.IdxRecord): void {
  to.begin(IDX)
  to.instance(value.epoch, value.row, value.slot)
  to.uint32s(value.footprint, limits.MAX_EARLY_FOOTPRINT_WORDS, 'keys')
}

function readSum(from: Reader): types.SumRecord {
  from.enter('Sum', 3)
  return {
    type: 11,
    epoch: from.uint32(0, 'epoch'),
    executed: from.uint53s(1, 'executed'),
    sums: from.uint53s(2, 'sums'),
  }
}

const SUM = shape(0x4a585045, 11, 16, [4, 8, 12])

function writeSum(to: Writer, value: types.SumRecord): void {
  to.begin(SUM)
  to.uint32(value.epoch)
  to.uint53s(value.executed, 'executed')
  to.uint53s(value.sums, 'sums')
}
