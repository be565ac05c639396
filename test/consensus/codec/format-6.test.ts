import { readFileSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { decodeRecords } from '../../../src/consensus/codec/core.ts'
import { OLDEST_FORMAT } from '../../../src/consensus/codec/primitives/limits.ts'
import { members } from '../../support/clusters/members.ts'
import { throws } from '../../support/throws.ts'
import { records } from './format-6.ts'

const test = suite('format 6')

const text = readFileSync(new URL('format-6.txt', import.meta.url), 'utf8')
const initialMembers = { ...members(3), clusterVersion: { format: 6, machine: 0 } }
const value = Uint8Array.from(Buffer.from(text, 'base64'))

test('the records of an earlier version can be inspected', () => {
  assert.ok(OLDEST_FORMAT <= 6, 'backups of format 6 are refused: this test has no object')
  const read: unknown[] = []
  decodeRecords(value, initialMembers, (record) => read.push(record))
  assert.equal(read, records)
})

test('old records are verified like current ones: one flipped bit is corruption', () => {
  const flipped = value.slice()
  const last = flipped.length - 1
  flipped[last] = (flipped[last] as number) ^ 1
  throws(() => decodeRecords(flipped, initialMembers, () => {}), /checksum/)
})

test.run()
