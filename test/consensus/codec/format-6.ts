import type { InstanceRecord, JournalRecord, MemberRecord } from '../../../src/consensus/protocol/records.ts'

const about = { epoch: 3, row: 1, slot: 2 ** 32 + 9 }
const batch = { footprint: Uint32Array.of(1, 0xffffffff, 2, 3, 4), commands: Uint8Array.of(9, 8, 7) }
const nonce = new Uint8Array(16).fill(5)

const instances: readonly InstanceRecord[] = [
  { type: 1, ...about, mode: 0, ok: true, initDeps: [5, 0, 7], deps: [6, 2 ** 40, 8], batch },
  { type: 2, ...about, ballot: 2 ** 33, command: 1, deps: [5, 0, 7], batch },
  { type: 2, ...about, ballot: 4, command: 2, deps: [0, 0, 0], batch: null },
  { type: 3, ...about, ballot: 2 ** 53 - 1 },
  { type: 4, ...about, initDeps: [5, 0, 7], batch },
  { type: 4, ...about, initDeps: [5, 0, 7], batch: null },
  { type: 5, ...about, ballot: 0, command: 1, deps: [5, 0, 7], batch },
  { type: 5, ...about, ballot: 0, command: 1, deps: [5, 0, 7], batch: null },
]
const members: readonly MemberRecord[] = [
  { type: 6, id: 2, incarnation: new Uint8Array(16).fill(3), start: { number: 7, nonce }, heard: 2 ** 35 },
  { type: 7, id: 4 },
  { type: 8, number: 9, nonce },
]

/** Records of each type, with and without what is optional; format-6.txt has them as bytes, by commit d4034a7. */
export const records: readonly JournalRecord[] = [...instances, ...members]
