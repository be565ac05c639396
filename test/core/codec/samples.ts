import * as client from '../../../src/consensus/codec/client.ts'
import type { Vector } from '../../../src/core/engine/engine.ts'
import { EVERYTHING } from '../../../src/core/engine/footprint.ts'
import {
  type AnyMessage,
  type Batch,
  CommandKind,
  MessageType,
  Mode,
  Phase,
} from '../../../src/core/protocol/messages.ts'
import { type JournalRecord, RecordType } from '../../../src/core/protocol/records.ts'
import type { Random } from '../../support/random.ts'

/** Random valid messages, records and client messages of a given type. */

export const messageTypes = Object.entries(MessageType) as [keyof typeof MessageType, MessageType][]
export const recordTypes = Object.entries(RecordType) as [keyof typeof RecordType, RecordType][]
export const clientTypes = Object.entries(client.ClientMessageType) as [string, client.ClientMessageType][]

/** Integers; small ones and those at the edges of the lanes come more often. */
export function uint53(random: Random, min = 0): number {
  const edges = [min, 1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 32 + 1, 2 ** 53 - 1]
  const drawn = random.pick([
    random.below(4),
    random.below(1000),
    random.pick(edges),
    Math.floor(random.next() * 2 ** 53),
  ])
  return Math.max(min, drawn)
}

export function vector(random: Random, replicas: number): Vector {
  return Array.from({ length: replicas }, () => uint53(random))
}

export function bytes(random: Random, length: number): Uint8Array {
  return Uint8Array.from({ length }, () => random.below(256))
}

export function batch(random: Random): Batch {
  const keys = random.pick([0, 1, 2, random.below(100)])
  const footprint = Uint32Array.from({ length: 1 + 2 * keys }, () => random.below(2 ** 32))
  footprint[0] = random.below(keys + 1) | (random.chance(0.1) ? EVERYTHING : 0)
  return { footprint, commands: bytes(random, random.pick([0, 1, 3, 4, random.below(300)])) }
}

function about(random: Random, replicas: number) {
  return { epoch: random.pick([0, 1, 2 ** 32 - 1]), row: random.below(replicas), slot: uint53(random, 1) }
}

function decision(random: Random, replicas: number) {
  const command = random.pick([CommandKind.batch, CommandKind.batch, CommandKind.noop])
  return {
    ...about(random, replicas),
    ballot: uint53(random),
    command,
    deps: vector(random, replicas),
    batch: command === CommandKind.batch && random.chance(0.6) ? batch(random) : null,
  }
}

function start(random: Random) {
  return { number: uint53(random, 1), nonce: bytes(random, 16) }
}

export function message(random: Random, type: MessageType, replicas: number): AnyMessage {
  const id = about(random, replicas)
  const ballot = uint53(random)
  switch (type) {
    case MessageType.preAccept:
      return {
        type,
        ...id,
        mode: random.pick([Mode.all, Mode.thrifty]),
        initDeps: vector(random, replicas),
        batch: batch(random),
      }
    case MessageType.preAcceptOk:
      return { type, ...id, ok: random.chance(0.5), deps: vector(random, replicas) }
    case MessageType.accept:
    case MessageType.commit:
      return { type, ...decision(random, replicas) }
    case MessageType.acceptOk:
    case MessageType.recover:
    case MessageType.nack:
      return { type, ...id, ballot }
    case MessageType.recoverOk:
      return recoverOk(random, replicas)
    case MessageType.validate:
      return {
        type,
        ...id,
        ballot,
        deps: vector(random, replicas),
        initDeps: vector(random, replicas),
        batch: batch(random),
      }
    case MessageType.validateOk: {
      const conflict = () => ({
        row: random.below(replicas),
        slot: uint53(random, 1),
        phase: random.pick(Object.values(Phase)),
      })
      return { type, ...id, ballot, conflicts: Array.from({ length: random.below(6) }, conflict) }
    }
    case MessageType.waiting:
      return { type, ...id, count: random.below(replicas + 1), deps: vector(random, replicas) }
    case MessageType.batchFootprint:
      return { type, ...id, footprint: batch(random).footprint }
    case MessageType.tryRecover:
    case MessageType.truncated:
    case MessageType.batchMissing:
      return { type, ...id }
    case MessageType.ask:
      return { type, ...id, slot: Math.min(id.slot, 2 ** 52), count: 1 + random.below(256) }
    case MessageType.heartbeat: {
      const ms = () => random.below(2 ** 41) + random.below(1000) / 1000
      const committed = vector(random, replicas)
      const [executed, floor] = [vector(random, replicas), vector(random, replicas)]
      const numbers = {
        journal: uint53(random),
        state: uint53(random),
        sums: vector(random, replicas),
        rowFloor: uint53(random),
        wallMs: random.below(2 ** 41),
        refuses: random.below(3),
        memoryLimit: random.below(3),
        diskLimit: random.below(3),
        forwardingCost: random.below(1000),
        fullForwardingMs: random.pick([0, 30_000]),
        transfers: Array.from({ length: random.below(3) }, () => ({ row: random.below(replicas), slot: id.slot })),
        peerBytes: random.below(2 ** 30),
        sessionBytes: random.below(2 ** 30),
        journalMib: random.below(3),
      }
      return { type, epoch: id.epoch, sentMs: ms(), echoMs: ms(), committed, executed, floor, ...numbers }
    }
    case MessageType.probe: {
      const keys = Uint32Array.from({ length: 2 * random.pick([0, 1, 2, random.below(100)]) }, () =>
        random.below(2 ** 32),
      )
      return { type, ...probeName(random), keys, executed: vector(random, replicas) }
    }
    case MessageType.probeOk: {
      const writer = () => ({ key: random.below(100), row: random.below(replicas), slot: uint53(random, 1) })
      const writers = Array.from({ length: random.below(6) }, writer)
      return { type, ...probeName(random), floor: vector(random, replicas), writers }
    }
    case MessageType.checkpointAsk: {
      const runs = Array.from({ length: random.below(5) }, () => run(random, replicas))
      const executed = { prefix: vector(random, replicas), runs }
      const chunk = random.pick([0, 1, 2 ** 32 - 1])
      const { epoch, row, slot } = id
      const lacking = { row, slot }
      return { type, epoch, lacking, executed, number: uint53(random), chunk, count: 1 + random.below(64) }
    }
    case MessageType.checkpointChunk: {
      const chunk = random.pick([0, 1, 2 ** 32 - 1])
      return { type, epoch: id.epoch, number: uint53(random), chunk, bytes: bytes(random, random.below(300)) }
    }
    case MessageType.notYet:
      return { type, epoch: id.epoch, percent: random.below(101) }
    case MessageType.logAsk:
      return { type, ...logPosition(random, id), gap: random.chance(0.5) }
    case MessageType.logEntry:
      return {
        type,
        ...logPosition(random, id),
        row: random.below(16),
        commands: bytes(random, random.below(300)),
        slotLo: 0,
        slotHi: 0,
      }
    case MessageType.logEnd: {
      const [start, members] = [bytes(random, random.below(300)), bytes(random, random.below(300))]
      return { type, ...logPosition(random, id), start, members }
    }
    case MessageType.versionRequired:
      return { type, epoch: id.epoch, format: random.below(2 ** 16), machine: random.below(2 ** 32) }
    case MessageType.forward:
      return { type, epoch: id.epoch, batch: batch(random) }
    case MessageType.notice: {
      const { origin, start, last: number, droppedAgeMs: ageMs } = noticePosition(random)
      return { type, epoch: id.epoch, origin, start, number, ageMs, bytes: bytes(random, random.below(300)) }
    }
    case MessageType.noticeStatus: {
      const positions = Array.from({ length: random.below(4) }, () => noticePosition(random))
      return { type, epoch: id.epoch, request: uint53(random), respondsTo: uint53(random), positions }
    }
  }
}

function noticePosition(random: Random) {
  return {
    start: uint53(random),
    nextStart: uint53(random),
    last: uint53(random),
    dropped: uint53(random),
    droppedAgeMs: random.below(2 ** 32),
    origin: random.below(2 ** 16),
    source: random.below(2 ** 16),
  }
}

function logPosition(random: Random, { epoch }: { readonly epoch: number }) {
  return { epoch, checkpoint: uint53(random), index: uint53(random) }
}

function run(random: Random, replicas: number) {
  return {
    row: random.below(replicas),
    first: Math.min(uint53(random, 1), 2 ** 52),
    count: Math.min(uint53(random, 1), 2 ** 52 - 1),
  }
}

function probeName(random: Random) {
  return { epoch: random.pick([0, 1, 2 ** 32 - 1]), start: uint53(random), number: uint53(random) }
}

function recoverOk(random: Random, replicas: number): AnyMessage {
  const phase = random.pick(Object.values(Phase))
  const validated = phase === Phase.preAccepted || random.chance(0.5)
  const command = phase === Phase.preAccepted ? CommandKind.batch : random.pick([CommandKind.batch, CommandKind.noop])
  return {
    type: MessageType.recoverOk,
    ...about(random, replicas),
    ballot: uint53(random),
    voteBallot: uint53(random),
    phase,
    command: phase === Phase.none && !validated ? CommandKind.unknown : command,
    mode: random.pick([Mode.all, Mode.thrifty]),
    ok: random.chance(0.5),
    initDeps: validated ? vector(random, replicas) : null,
    deps: phase === Phase.none ? null : vector(random, replicas),
    batch: validated ? batch(random) : null,
    maybeCommitted: random.chance(0.5),
  }
}

export function record(random: Random, type: RecordType, replicas: number): JournalRecord {
  const id = about(random, replicas)
  switch (type) {
    case RecordType.pre: {
      const initDeps = vector(random, replicas)
      const deps = vector(random, replicas)
      return {
        type,
        ...id,
        mode: random.pick([Mode.all, Mode.thrifty]),
        ok: random.chance(0.5),
        initDeps,
        deps,
        batch: batch(random),
      }
    }
    case RecordType.acc:
    case RecordType.com:
      return { type, ...decision(random, replicas) }
    case RecordType.idx:
      return { type, ...id, footprint: batch(random).footprint }
    case RecordType.bal:
      return { type, ...id, ballot: uint53(random) }
    case RecordType.val:
      return { type, ...id, initDeps: vector(random, replicas), batch: random.chance(0.5) ? batch(random) : null }
    case RecordType.peer:
      return { type, id: id.epoch, incarnation: bytes(random, 16), start: start(random), heard: uint53(random) }
    case RecordType.met:
      return { type, id: id.epoch }
    case RecordType.start:
      return { type, ...start(random) }
    case RecordType.sum:
      return { type, epoch: id.epoch, executed: vector(random, replicas), sums: vector(random, replicas) }
    case RecordType.row:
      return { type, epoch: id.epoch, limit: uint53(random) }
  }
}

const texts = ['', 'x', 'größer', '\u{1f980} crab', 'no quorum was reached in time']

export type ClientMessage = client.FromClient | client.FromServer

export function clientMessage(random: Random, type: client.ClientMessageType): ClientMessage {
  const id = random.pick([0, 1, random.below(2 ** 32), 2 ** 32 - 1])
  switch (type) {
    case client.ClientMessageType.challenge:
      return {
        type,
        nonce: bytes(random, 32),
        needsSecret: random.chance(0.5),
        salt: bytes(random, random.pick([0, 16])),
        iterations: random.pick([0, 600_000]),
      }
    case client.ClientMessageType.hello:
      return {
        type,
        version: random.below(4),
        proof: bytes(random, random.pick([0, 32, 64])),
        clusterId: random.pick(['', 'c', 'f'.repeat(64)]),
        user: random.pick(['', 'ann', 'x'.repeat(64)]),
      }
    case client.ClientMessageType.welcome: {
      const clientUrls = Array.from({ length: random.below(10) }, (_, i) => random.pick(['', `ws://127.0.0.1:700${i}`]))
      return {
        type,
        version: random.below(4),
        id: random.below(9),
        clientUrls,
        clusterId: random.pick(['c', 'f'.repeat(64)]),
        epoch: random.pick([0, 1, 2 ** 32 - 1]),
        leaving: random.chance(0.5),
        proof: bytes(random, random.pick([0, 32])),
        otherMachine: random.chance(0.5),
      }
    }
    case client.ClientMessageType.request: {
      const request = {
        type,
        id,
        group: bytes(random, random.below(100)),
        consistency: random.pick(client.CONSISTENCIES),
        min: random.pick(['', '', 'ab12-0-1.2.3']),
        tokens: random.chance(0.5),
        ordered: random.chance(0.5),
        maxAgeMs: 0,
      }
      return random.chance(0.2) ? { ...request, min: '', ordered: false, maxAgeMs: random.pick([1, 600]) } : request
    }
    case client.ClientMessageType.response: {
      const outcome = random.pick(Object.values(client.ResponseOutcome))
      const done = outcome === client.ResponseOutcome.done
      const [code, text] = done ? ['', ''] : [random.pick(['timeout', 'busy', '']), random.pick(texts)]
      const results = bytes(random, done ? random.below(100) : 0)
      const token = done ? random.pick(['', '', 'ab12-0-1.2.3']) : ''
      const ageMs = done ? random.pick([null, null, 0, 1000, 2 ** 32 - 2]) : null
      return { type, id, outcome, code, message: text, results, token, ageMs }
    }
  }
}

export function encodeClient(message: ClientMessage): Uint8Array {
  switch (message.type) {
    case client.ClientMessageType.challenge:
      return client.encodeChallenge(message)
    case client.ClientMessageType.hello:
      return client.encodeHello(message)
    case client.ClientMessageType.welcome:
      return client.encodeWelcome(message)
    case client.ClientMessageType.request:
      return client.encodeRequest(message.id, message.group, message)
    case client.ClientMessageType.response: {
      if (message.outcome === client.ResponseOutcome.done) {
        return client.encodeDone(message.id, message.results, message.token, message.ageMs)
      }
      const outcome = message.outcome === client.ResponseOutcome.refused ? 'refused' : 'unknown'
      return client.encodeNotDone(message.id, outcome, message.code, message.message)
    }
  }
}
